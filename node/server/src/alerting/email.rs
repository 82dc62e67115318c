//! Sends messages as plain text by SMTP.

use std::time::Duration;

use campanile_api::notify::NotifyMessage;
use campanile_client::outgoing::TrustStore;
use lettre::Message;
use lettre::message::header::{HeaderName, HeaderValue};
use lettre::message::{Mailbox, SinglePart};
use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS};
use lettre::transport::smtp::client::{AsyncSmtpConnection, CertificateStore, TlsParameters};
use lettre::transport::smtp::extension::ClientId;
use lettre::transport::smtp::{Error, SMTP_PORT, SUBMISSION_PORT, SUBMISSIONS_PORT};
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tower::BoxError;

use super::SendError;
use crate::config::{Smtp, SmtpTls};
use crate::dispatch::transport::{certificate_problem, trust_store};

/// Maximum time to connect to one address of the mail server.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The configured mail server.
pub(super) struct Mailer {
    host: String,
    port: u16,
    tls: SmtpTls,
    trust_store: TrustStore,
    credentials: Option<Credentials>,
    from: Mailbox,
}

impl Mailer {
    /// Creates a client for the mail server. Returns `None` if there is none.
    pub(super) fn new(smtp: &Smtp, authorities: &[CertificateDer<'_>]) -> Result<Option<Self>, String> {
        let (Some(host), Some(from)) = (&smtp.host, &smtp.from) else { return Ok(None) };
        let from: Mailbox = from.parse().map_err(|error| format!("smtp.from is not valid: {error}"))?;
        let authorities = authorities.iter().map(|authority| authority.clone().into_owned()).collect();
        // The transport of webhooks has logged the warning.
        let (trust_store, _) =
            trust_store(authorities).map_err(|error| format!("cannot use TLS for smtp.host: {error}"))?;
        let port = match smtp.tls {
            _ if smtp.port > 0 => smtp.port,
            SmtpTls::Starttls => SUBMISSION_PORT,
            SmtpTls::Tls => SUBMISSIONS_PORT,
            SmtpTls::None => SMTP_PORT,
        };
        let login = smtp.user.clone().zip(smtp.password.as_ref());
        let credentials = login.map(|(user, password)| Credentials::new(user, password.expose().to_owned()));
        Ok(Some(Self { host: host.clone(), port, tls: smtp.tls, trust_store, credentials, from }))
    }

    /// Sends a message to one address. A repeated message has the same `Message-ID`.
    pub(super) async fn send(&self, to: &str, message: &NotifyMessage) -> Result<(), SendError> {
        let to: Mailbox = to.parse().map_err(|error| format!("the address is not valid: {error}"))?;
        let id = format!("<{}@{}>", message.id, self.from.email.domain());
        let email = Message::builder()
            .from(self.from.clone())
            .to(to)
            .subject(message.subject.as_str())
            .message_id(Some(id))
            // Prevents automatic replies (RFC 3834).
            .raw_header(HeaderValue::new(
                HeaderName::new_from_ascii_str("Auto-Submitted"),
                "auto-generated".into(),
            ))
            .singlepart(SinglePart::plain(message.text.clone()))
            .map_err(|error| format!("the message is not valid: {error}"))?;
        // No failure to connect is permanent, because it can come from a server that has not been verified.
        let connection = Box::pin(self.connect())
            .await
            .map_err(|error| certificate_problem(&*error).unwrap_or_else(|| error.to_string()))?;
        let sent = Box::pin(self.submit(connection, &email)).await;
        sent.map_err(|error| SendError { is_permanent: is_permanent(&error), ..error.to_string().into() })
    }

    /// Connects to the server, and verifies its certificate.
    ///
    /// lettre takes no custom verifier, so its handshake only proves that the server has the key of its certificate.
    /// The certificate is verified afterwards, when nothing but `EHLO` has been sent.
    async fn connect(&self) -> Result<AsyncSmtpConnection, BoxError> {
        let parameters = TlsParameters::builder(self.host.clone())
            .certificate_store(CertificateStore::None)
            .dangerous_accept_invalid_certs(true)
            .build()?;
        let (address, hello) = ((self.host.clone(), self.port), ClientId::default());
        let implicit = (self.tls == SmtpTls::Tls).then(|| parameters.clone());
        let mut connection =
            AsyncSmtpConnection::connect_tokio1(address, Some(CONNECT_TIMEOUT), &hello, implicit, None)
                .await?;
        match self.tls {
            SmtpTls::None => return Ok(connection),
            SmtpTls::Starttls => connection.starttls(parameters, &hello).await?,
            SmtpTls::Tls => {}
        }
        let chain: Vec<_> = connection.certificate_chain()?.into_iter().map(CertificateDer::from).collect();
        let (certificate, intermediates) = chain.split_first().ok_or("the server has no certificate")?;
        let name = ServerName::try_from(self.host.as_str())?;
        self.trust_store.verify_server_cert(certificate, intermediates, &name, &[], UnixTime::now())?;
        Ok(connection)
    }

    async fn submit(&self, mut connection: AsyncSmtpConnection, email: &Message) -> Result<(), Error> {
        if let Some(credentials) = &self.credentials {
            connection.auth(DEFAULT_MECHANISMS, credentials).await?;
        }
        connection.send(email.envelope(), &email.formatted()).await?;
        // Sends `QUIT`, and closes the connection.
        connection.abort().await;
        Ok(())
    }
}

/// Returns true if the server rejects the address or the message. A rejected login (53x) can be corrected.
fn is_permanent(error: &Error) -> bool {
    error.status().is_some_and(|code| (550..560).contains(&u16::from(code)))
}

#[cfg(test)]
mod tests {
    use std::io::{self, BufRead, BufReader, Read, Write};
    use std::net::TcpListener;
    use std::sync::Arc;

    use campanile_core::primitives::time::Timestamp;
    use campanile_testkit::tls::{SelfSigned, TestCa};
    use rustls::pki_types::pem::PemObject;
    use rustls::{ServerConfig, ServerConnection, StreamOwned};

    use super::*;
    use crate::alerting::{ClusterInfo, message};
    use crate::config::Secret;

    const GREETING: &str = "220 ready\r\n";

    /// Responds to commands until the connection ends or changes to TLS, and records them.
    fn respond(stream: impl Read + Write, greeting: &str, commands: &mut Vec<String>) -> io::Result<()> {
        let (mut stream, mut line) = (BufReader::new(stream), String::new());
        stream.get_mut().write_all(greeting.as_bytes())?;
        while !line.starts_with("STARTTLS") {
            line.clear();
            if stream.read_line(&mut line)? == 0 {
                break;
            }
            let command = line.split_whitespace().next().unwrap_or_default();
            let response = match command {
                "EHLO" => "250-test\r\n250-STARTTLS\r\n250 AUTH PLAIN\r\n",
                "STARTTLS" => GREETING,
                "AUTH" => "235 ok\r\n",
                "DATA" => "354 continue\r\n",
                "MAIL" | "RCPT" | "." | "QUIT" => "250 ok\r\n",
                _ => continue,
            };
            commands.push(command.to_owned());
            stream.get_mut().write_all(response.as_bytes())?;
        }
        Ok(())
    }

    /// Sends a message to a new server. Returns the result, and the commands that the server has received over TLS.
    async fn send(tls: SmtpTls, config: Arc<ServerConfig>, trusted: &str) -> (Result<(), SendError>, String) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let smtp = Smtp {
            host: Some("127.0.0.1".into()),
            port: listener.local_addr().expect("an address").port(),
            tls,
            user: Some("jobs".into()),
            password_file: None,
            password: Some(Secret::new(&"x".repeat(64)).expect("a password")),
            from: Some("jobs@example.com".into()),
        };
        let server = std::thread::spawn(move || {
            let (socket, _) = listener.accept().expect("a connection");
            if tls == SmtpTls::Starttls {
                respond(&socket, GREETING, &mut Vec::new()).expect("the client asks for TLS");
            }
            let stream = StreamOwned::new(ServerConnection::new(config).expect("a session"), socket);
            let mut commands = Vec::new();
            // The test checks the error at the client.
            let _ = respond(stream, if tls == SmtpTls::Tls { GREETING } else { "" }, &mut commands);
            commands.join(" ")
        });
        let trusted = CertificateDer::from_pem_slice(trusted.as_bytes()).expect("a certificate");
        let mailer = Mailer::new(&smtp, &[trusted]).expect("valid settings").expect("a mail server");
        let cluster = ClusterInfo { name: "test".into(), url: None };
        let sent =
            mailer.send("ops@example.com", &message::test_message(&cluster, "a/b", Timestamp::EPOCH)).await;
        (sent, server.join().expect("the server has ended"))
    }

    #[tokio::test]
    async fn only_a_mail_server_with_a_trusted_certificate_gets_the_password_and_the_message() {
        let (ca, own) = (TestCa::new("trusted"), SelfSigned::new(&["127.0.0.1"], 2000..3000));
        let expired = SelfSigned::new(&["127.0.0.1"], 2000..2001);
        let other_host = SelfSigned::new(&["mail.test"], 2000..3000);
        for tls in [SmtpTls::Starttls, SmtpTls::Tls] {
            for (config, trusted) in [(ca.server_config(), ca.pem()), (own.server_config(), own.pem())] {
                let (sent, commands) = send(tls, config, &trusted).await;
                assert_eq!((sent, commands.as_str()), (Ok(()), "EHLO AUTH MAIL RCPT DATA . QUIT"));
            }
            for (config, trusted, why) in [
                (ca.server_config(), own.pem(), "dispatch.ca_file"),
                (own.server_config(), ca.pem(), "dispatch.ca_file"),
                (expired.server_config(), expired.pem(), "expired at 2001-01-01"),
                (other_host.server_config(), other_host.pem(), "not for 127.0.0.1, but for mail.test"),
            ] {
                let (sent, commands) = send(tls, config, &trusted).await;
                let error = sent.expect_err("the certificate is rejected");
                assert!(error.why.contains(why) && !error.is_permanent, "{error:?}");
                assert!(matches!(commands.as_str(), "" | "EHLO"), "{commands}");
            }
        }
    }
}
