//! A mail server that accepts every message and keeps it.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

/// A received message.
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
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (port, received) = (listener.local_addr().unwrap().port(), Arc::<Mutex<Vec<Mail>>>::default());
        let store = Arc::clone(&received);
        std::thread::spawn(move || {
            for connection in listener.incoming() {
                // A killed node breaks its connection.
                let _ = serve(&connection.unwrap(), &store);
            }
        });
        Self { port, received }
    }

    pub(crate) fn received(&self) -> Vec<Mail> {
        self.received.lock().unwrap().clone()
    }
}

fn serve(mut connection: &TcpStream, store: &Mutex<Vec<Mail>>) -> std::io::Result<()> {
    let mut lines = BufReader::new(connection).lines();
    let mut mail = Mail { to: String::new(), text: String::new() };
    connection.write_all(b"220 test\r\n")?;
    while let Some(line) = lines.next().transpose()? {
        let response = match line.split([' ', ':']).next().unwrap_or_default() {
            "EHLO" => "250-test\r\n250 8BITMIME",
            "RCPT" => {
                mail.to = line.trim_start_matches("RCPT TO:").trim().to_owned();
                "250 ok"
            }
            "DATA" => {
                connection.write_all(b"354 go on\r\n")?;
                while let Some(line) = lines.next().transpose()?.filter(|line| line != ".") {
                    mail.text += &format!("{line}\n");
                }
                store.lock().unwrap().push(mail.clone());
                "250 ok"
            }
            "QUIT" => "221 bye",
            _ => "250 ok",
        };
        connection.write_all(format!("{response}\r\n").as_bytes())?;
    }
    Ok(())
}
