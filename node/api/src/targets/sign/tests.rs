//! Compares signatures with those of the crate `standardwebhooks`, and checks that invalid requests are rejected.

#![allow(clippy::unwrap_used)]

use std::time::{SystemTime, UNIX_EPOCH};

use proptest::prelude::*;
use proptest::sample::Index;
use reqwest::header::HeaderMap;
use standardwebhooks::Webhook as Oracle;

use super::*;

/// The bytes 0 to 31.
const KEY: &str = "whsec_AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const ID: &str = "frg_1";
/// 2026-12-01T00:00:00Z.
const NOW: i64 = 1_796_083_200;

fn key() -> SigningKey {
    SigningKey::parse(KEY).unwrap()
}

fn text_of(bytes: &[u8]) -> String {
    format!("whsec_{}", STANDARD.encode(bytes))
}

/// Returns a key of any valid length, as text.
fn key_text() -> impl Strategy<Value = String> {
    prop::collection::vec(any::<u8>(), MIN_KEY..=MAX_KEY).prop_map(|bytes| text_of(&bytes))
}

fn id() -> impl Strategy<Value = String> {
    "frg_[0-9a-v]{1,32}"
}

/// Returns the headers of a request that was sent at `NOW`.
fn signed(signature: &str) -> SignatureHeaders<'_> {
    SignatureHeaders { id: ID, timestamp: "1796083200", signature }
}

#[test]
fn binary_bodies_are_signed_like_openssl_signs_them() {
    let signature = signatures([&key()], ID, NOW, &[0, 255, 254, 10, 128]);
    assert_eq!(signature, "v1,TXs13K3ZrcDAceqYIOZXN9+NuL4Mt+MKH0z/McVo414=");
}

#[test]
fn invalid_keys_are_rejected_and_the_error_shows_how_to_create_one() {
    let (short, long) = (text_of(&[7; 23]), text_of(&[7; 65]));
    for (text, why) in [
        ("", InvalidKey::NoPrefix),
        ("a password that is long enough", InvalidKey::NoPrefix),
        ("AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=", InvalidKey::NoPrefix),
        ("WHSEC_AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=", InvalidKey::NoPrefix),
        ("whsk_AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=", InvalidKey::Asymmetric),
        ("whpk_AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=", InvalidKey::Asymmetric),
        ("whsec_AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8", InvalidKey::NotBase64),
        ("whsec_AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh-_", InvalidKey::NotBase64),
        ("whsec_AAECAwQFBgcICQoL DA0ODxAREhMUFRYXGBkaGxwdHh8=", InvalidKey::NotBase64),
        ("whsec_", InvalidKey::TooShort(0)),
        (&short, InvalidKey::TooShort(23)),
        (&long, InvalidKey::TooLong(65)),
    ] {
        let error = SigningKey::parse(text).unwrap_err();
        assert_eq!(error, why, "{text}");
        let message = error.to_string();
        assert!(message.ends_with("; make one with: echo \"whsec_$(openssl rand -base64 32)\""), "{message}");
        assert!(!message.contains("AAEC"), "{message}");
    }
}

#[test]
fn a_key_is_read_with_white_space_around_it_and_is_not_printed() {
    let read = SigningKey::parse(&format!(" {KEY}\n")).unwrap();
    assert_eq!(signatures([&read], ID, NOW, b"{}"), signatures([&key()], ID, NOW, b"{}"));
    assert_eq!(format!("{read:?}"), "SigningKey(…)");
}

#[test]
fn without_keys_there_is_no_signature_and_none_is_accepted() {
    assert_eq!(signatures([], ID, NOW, b"{}"), "");
    let signature = signatures([&key()], ID, NOW, b"{}");
    assert_eq!(verify([], signed(&signature), b"{}", NOW, TOLERANCE), Err(VerifyError::NoMatch));
}

#[test]
fn requests_are_accepted_within_the_tolerance_in_both_directions() {
    let signature = signatures([&key()], ID, NOW, b"{}");
    for (now, tolerance, expected) in [
        (NOW, 0, Ok(())),
        (NOW + 1, 0, Err(VerifyError::TooOld)),
        (NOW - 1, 0, Err(VerifyError::TooNew)),
        (NOW + 300, 300, Ok(())),
        (NOW + 301, 300, Err(VerifyError::TooOld)),
        (NOW - 300, 300, Ok(())),
        (NOW - 301, 300, Err(VerifyError::TooNew)),
        (i64::MAX, 300, Err(VerifyError::TooOld)),
        (i64::MIN, 300, Err(VerifyError::TooNew)),
    ] {
        let result = verify([&key()], signed(&signature), b"{}", now, Duration::from_secs(tolerance));
        assert_eq!(result, expected, "now {now}, tolerance {tolerance}");
    }
}

#[test]
fn changed_or_malformed_requests_are_rejected() {
    let good = signatures([&key()], ID, NOW, b"{}");
    let digits = good.strip_prefix("v1,").unwrap();
    let as_other_scheme = format!("v1a,{digits}");
    let cut = &good[..good.len() - 4];
    let crowded = format!("{}{good}", "v1,AAAA ".repeat(MAX_SIGNATURES));
    for (id, timestamp, signature, body, why) in [
        ("", "1796083200", &*good, "{}", VerifyError::BadId),
        ("frg_2", "1796083200", &good, "{}", VerifyError::NoMatch),
        (ID, "1796083201", &good, "{}", VerifyError::NoMatch),
        (ID, "1796083200", &good, "{ }", VerifyError::NoMatch),
        (ID, "1796083200", &good, "", VerifyError::NoMatch),
        (ID, "", &good, "{}", VerifyError::BadTimestamp),
        (ID, "now", &good, "{}", VerifyError::BadTimestamp),
        (ID, "+1796083200", &good, "{}", VerifyError::BadTimestamp),
        (ID, "01796083200", &good, "{}", VerifyError::BadTimestamp),
        (ID, "1796083200.0", &good, "{}", VerifyError::BadTimestamp),
        (ID, "99999999999999999999", &good, "{}", VerifyError::BadTimestamp),
        (ID, "1796083200", "", "{}", VerifyError::NoMatch),
        (ID, "1796083200", "v1,", "{}", VerifyError::NoMatch),
        (ID, "1796083200", digits, "{}", VerifyError::NoMatch),
        (ID, "1796083200", &as_other_scheme, "{}", VerifyError::NoMatch),
        (ID, "1796083200", cut, "{}", VerifyError::NoMatch),
        (ID, "1796083200", &crowded, "{}", VerifyError::NoMatch),
    ] {
        let result =
            verify([&key()], SignatureHeaders { id, timestamp, signature }, body.as_bytes(), NOW, TOLERANCE);
        assert_eq!(result, Err(why), "{id} {timestamp} {signature} {body}");
    }
}

#[test]
fn signatures_of_other_schemes_and_keys_are_ignored() {
    let good = signatures([&key()], ID, NOW, b"{}");
    for header in [
        format!("v1a,aGVsbG8= {good}"),
        format!("{good} v2,x"),
        format!("v1,&&& v1 , {good}"),
        format!("v1,AAAA  {good}"),
    ] {
        assert_eq!(verify([&key()], signed(&header), b"{}", NOW, TOLERANCE), Ok(()), "{header}");
    }
}

/// The body of this request is a number whose beginning could pass for a timestamp of tomorrow.
#[test]
fn a_signed_text_cannot_be_split_at_another_position() {
    let signature = signatures([&key()], ID, NOW, b"1796169600.5");
    let replayed =
        SignatureHeaders { id: "frg_1.1796083200", timestamp: "1796169600", signature: &signature };
    assert_eq!(verify([&key()], replayed, b"5", NOW + 86_400, TOLERANCE), Err(VerifyError::BadId));
}

#[test]
fn during_rotation_the_oracle_accepts_both_keys_and_no_other() {
    let [old, new, third] = [&[1; 32][..], &[2; 24], &[3; 64]].map(text_of);
    let keys = [&new, &old].map(|text| SigningKey::parse(text).unwrap());
    let sent = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()).unwrap();
    let mut headers = HeaderMap::new();
    headers.insert("webhook-id", ID.parse().unwrap());
    headers.insert("webhook-timestamp", sent.into());
    headers.insert("webhook-signature", signatures(&keys, ID, sent, b"{}").parse().unwrap());
    let accepts = |text: &str| Oracle::new(text).unwrap().verify(b"{}", &headers).is_ok();
    assert_eq!([accepts(&old), accepts(&new), accepts(&third)], [true, true, false]);
}

proptest! {
    #[test]
    fn signatures_equal_those_of_the_oracle(
        text in key_text(), id in id(), secs in 0..4_102_444_800_i64, body in ".*"
    ) {
        let expected = Oracle::new(&text).unwrap().sign(&id, secs, body.as_bytes()).unwrap();
        prop_assert_eq!(signatures([&SigningKey::parse(&text).unwrap()], &id, secs, body.as_bytes()), expected);
    }

    #[test]
    fn signatures_of_the_oracle_are_accepted(
        text in key_text(), id in id(), secs in 0..4_102_444_800_i64, body in ".*"
    ) {
        let signature = Oracle::new(&text).unwrap().sign(&id, secs, body.as_bytes()).unwrap();
        let signed = SignatureHeaders { id: &id, timestamp: &secs.to_string(), signature: &signature };
        let key = SigningKey::parse(&text).unwrap();
        prop_assert_eq!(verify([&key], signed, body.as_bytes(), secs, TOLERANCE), Ok(()));
    }

    #[test]
    fn during_rotation_each_key_alone_is_enough_to_verify(
        texts in prop::collection::btree_set(key_text(), 3), body in prop::collection::vec(any::<u8>(), 0..512)
    ) {
        let keys: Vec<SigningKey> = texts.iter().map(|text| SigningKey::parse(text).unwrap()).collect();
        let signature = signatures(&keys[..2], ID, NOW, &body);
        let accepts = |key| verify([key], signed(&signature), &body, NOW, TOLERANCE).is_ok();
        prop_assert_eq!([accepts(&keys[0]), accepts(&keys[1]), accepts(&keys[2])], [true, true, false]);
    }

    #[test]
    fn a_single_changed_bit_is_detected(
        mut body in prop::collection::vec(any::<u8>(), 1..512), position in any::<Index>(), bit in 0..8_u8
    ) {
        let signature = signatures([&key()], ID, NOW, &body);
        prop_assert_eq!(verify([&key()], signed(&signature), &body, NOW, TOLERANCE), Ok(()));
        let position = position.index(body.len());
        body[position] ^= 1 << bit;
        prop_assert_eq!(verify([&key()], signed(&signature), &body, NOW, TOLERANCE), Err(VerifyError::NoMatch));
    }
}
