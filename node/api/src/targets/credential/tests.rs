//! Tests which values are credentials.

use super::*;

fn secrets_among(pairs: &str) -> Vec<&str> {
    let is_secret =
        |pair: &&str| pair.split_once('=').is_some_and(|(name, value)| !in_variable(name, value).is_empty());
    pairs.split(", ").map(str::trim).filter(is_secret).collect()
}

#[test]
fn secrets_are_found_by_a_word_of_their_name_or_by_their_value() {
    let all = "PGPASSWORD=x, MYSQL_PWD=x, x-api-key=x, apiKey=x, B2_ACCOUNT_KEY=x, SSHPASS=x, DB_PASS2=x, \
        SECRET_KEY_BASE=x, BORG_PASSPHRASE=x, Authorization=x, API_TOKENS=x, FILE_SERVER_PASSWORD=x, PASSWORD_OF_USER=x, \
        REDISCLI_AUTH=x, AWS_SECRET_ACCESS_KEY=/k3Y/x+z, DB=postgres://u:p@h/d, CACHE=redis://:p@h, \
        DB=host=h password=p, DB=Server=h;Pwd=p, URL=https://h/?a=1&access_token=t, OPTS=-v --password=p, \
        TOKEN_URL=https://u:p@h, GH=ghp_x, ID=eyJh.eyJz.x, PEM=-----BEGIN EC PRIVATE KEY-----, \
        CHAT=https://hooks.slack.com/services/T/B/x";
    assert_eq!(secrets_among(all), Vec::from_iter(all.split(", ")));
}

#[test]
fn a_command_line_has_a_secret_only_if_it_spells_it_out() {
    for line in ["cd /srv && DB_PASSWORD=x ./job", "mysqldump --password=x", "psql postgres://u:x@h/d"] {
        assert!(!in_command_line(line).is_empty(), "{line}");
    }
    for line in ["TOKEN=$(cat t) job", "job --password=\"$PW\"", "psql postgres://u:$PW@h", "job --mode=full"]
    {
        assert!(in_command_line(line).is_empty(), "{line}");
    }
}

#[test]
fn similar_words_switches_and_places_are_no_secrets() {
    let none = "FTP_PASSIVE=auto, PASSENGER_ENV=prod, BYPASS=cache, TOKENIZER=bert, KEYBOARD=de, MONKEY=x, \
        SECRETARY=ada, AUTHOR=ada, PGPASSFILE=p, SSH_ASKPASS=p, PWD=/p, OLDPWD=/p, TOKEN=, USE_TOKEN=True, \
        RESTIC_PASSWORD_FILE=p, BORG_PASSCOMMAND=cat p, TOKEN_TTL=300, AWS_ACCESS_KEY_ID=x, SSH_KEY=/etc/ssh/k, \
        GOOGLE_APPLICATION_CREDENTIALS=~/k.json, SORT_KEY=name, Idempotency-Key=x, DB=postgres://u@h:5432/d, \
        URL=https://h:8443/a@b?page=2, RSH=ssh -o StrictHostKeyChecking=accept-new";
    assert_eq!(secrets_among(none), [""; 0]);
}

#[test]
fn only_the_secret_part_of_a_value_is_a_credential() {
    assert_eq!(in_variable("DATABASE_URL", "postgres://app:p%40ss@db.example.com/shop"), ["p%40ss"]);
    assert_eq!(in_variable("Authorization", "Bearer abc.def"), ["abc.def"]);
    assert_eq!(in_variable("DSN", "Server=db;Pwd=hunter22;User=app"), ["hunter22"]);
}

#[test]
fn keys_in_urls_are_told_from_names_numbers_and_dates() {
    for (url, key) in [
        ("https://h/services/T0000/B0000/", "Xq7LmP2vRt9KwZ4nYb6CdF8h"),
        ("https://hc-ping.com/", "5bf66975-d4c7-4bf5-bcc8-b8d8a82ea278"),
        ("https://h/hooks/", "xKmPqRsTuVwXyZaBcDeF"),
        ("https://h/", "bot110201543:AAHdqTcvCH1vGWJxfSeofSAs0K5PALDsaw"),
        ("https://h?t=", "9f8e7d6c5b"),
        ("https://h/run?page=2&sig=", "Zm9vYmFy%2BQUJD"),
    ] {
        assert_eq!(in_text(&format!("{url}{key}")), [key]);
    }
    for url in [
        "https://api.example.com/v2/reports/monthly-invoices-2027-export",
        "https://h/jobs/generateMonthlyInvoices/1234567890123456789",
        "https://h/run?from=2027-01-01T00:00:00Z&format=json&zone=Europe%2FBerlin&q=open%20orders",
        "https://storage4account2027.example.com:8443/",
    ] {
        assert_eq!(in_text(url), [""; 0], "{url}");
    }
}

#[test]
fn a_reader_sees_a_text_without_its_credentials_and_queries() {
    for (text, shown) in [
        ("psql postgres://app:hunter22@db/shop -c 'select 1'", "psql postgres://app:*@db/shop -c 'select 1'"),
        (
            "curl 'https://h/a?token=x&b=1' -H \"Authorization: Bearer é\"",
            "curl 'https://h/a?*' -H \"Authorization: Bearer *\"",
        ),
        ("PGPASSWORD='a b' dump --mode=full; echo $TOKEN", "PGPASSWORD='*' dump --mode=full; echo $TOKEN"),
        ("https://hooks.slack.com/services/T0/B0/x", "https://hooks.slack.com/services/*"),
        ("https://h/keys/Xq7LmP2vRt9KwZ4nYb6CdF8h/run#a", "https://h/keys/*/run#*"),
        ("job --password=\"$PW\" a= =", "job --password=\"$PW\" a= ="),
    ] {
        assert_eq!(redact(text), shown.replace('*', REDACTED));
    }
}

#[test]
fn short_and_ordinary_values_are_not_masked() {
    assert!(is_masked("hunter2") && !is_masked("admin") && !is_masked("Postgres"));
}

#[test]
fn the_usual_options_for_a_password_are_known() {
    for line in [
        "mysqldump -u shop -phunter22 shop",
        "mysqldump -p'hunter22'",
        "job --user shop --password hunter22 shop",
        "curl -fsS -u 'shop:hunter22' https://h/",
    ] {
        assert_eq!(in_command_line(line), ["hunter22"], "{line}");
    }
    for line in [
        "mysql -p -h db",
        "mysql -p\"$PW\"",
        "ssh -p2222 h",
        "psql --password -h db",
        "docker run -u 1000:1000 job",
        "aws s3api get-object --key=exports/orders.csv",
        "psql -c \"select 1 where key='homepage'\"",
    ] {
        assert_eq!(in_command_line(line), [""; 0], "{line}");
    }
}
