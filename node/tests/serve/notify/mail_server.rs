//! A mail server that keeps every message, except those to `gone@example.com`.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

#[derive(Debug, Clone)]
pub(crate) struct Mail {
    pub(crate) to: String,
    /// The headers and the body.
    pub(crate) text: String,
}

/// The server. Its thread ends with the process.
pub(crate) struct MailServer {
    pub(crate) port: u16,
    received: Arc<Mutex<Vec<Mail>>>,
}

impl MailServer {
    pub(crate) fn start() -> Self {
        Self::wrapping(|connection| connection)
    }

    /// Starts a server that passes each connection through `wrap`, for TLS.
    pub(crate) fn wrapping<S: Read + Write>(wrap: impl Fn(TcpStream) -> S + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (port, received) = (listener.local_addr().unwrap().port(), Arc::<Mutex<Vec<Mail>>>::default());
        let store = Arc::clone(&received);
        std::thread::spawn(move || {
            for connection in listener.incoming() {
                // A killed node breaks its connection.
                let _ = serve(BufReader::new(wrap(connection.unwrap())), &store);
            }
        });
        Self { port, received }
    }

    pub(crate) fn received(&self) -> Vec<Mail> {
        self.received.lock().unwrap().clone()
    }
}

fn serve(mut connection: BufReader<impl Read + Write>, store: &Mutex<Vec<Mail>>) -> std::io::Result<()> {
    let mut mail = Mail { to: String::new(), text: String::new() };
    connection.get_mut().write_all(b"220 test\r\n")?;
    while let Some(line) = (&mut connection).lines().next().transpose()? {
        let response = match line.split([' ', ':']).next().unwrap_or_default() {
            "EHLO" => "250-test\r\n250 8BITMIME",
            "RCPT" if line.contains("gone@") => "550 no such user",
            "RCPT" => {
                mail.to = line.trim_start_matches("RCPT TO:").trim().to_owned();
                "250 ok"
            }
            "DATA" => {
                connection.get_mut().write_all(b"354 go on\r\n")?;
                while let Some(line) =
                    (&mut connection).lines().next().transpose()?.filter(|line| line != ".")
                {
                    mail.text += &format!("{line}\n");
                }
                store.lock().unwrap().push(mail.clone());
                "250 ok"
            }
            "QUIT" => "221 bye",
            _ => "250 ok",
        };
        connection.get_mut().write_all(format!("{response}\r\n").as_bytes())?;
    }
    Ok(())
}
