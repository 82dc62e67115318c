//! Selects the context of a command, and combines it with the connection flags.
//!
//! Flags and variables win over the context. A command that names other nodes gets nothing of the context, so that its
//! tokens never go to another cluster.

use std::time::Duration;

use campanile_client::{Client, ClientTls, Endpoint, Options, Token};

use super::files::{Context, Contexts, Directory, SignIn};
use crate::args::Connect;
use crate::error::{CliError, ExitStatus};

/// The context that a command uses.
pub(crate) struct Selected {
    pub(crate) directory: Directory,
    pub(crate) name: String,
    pub(crate) context: Context,
}

impl Selected {
    /// Returns the context for these flags, if there is one.
    pub(crate) fn of(args: &Connect) -> Result<Option<Self>, CliError> {
        let (named, has_endpoints) = (args.context_name(), args.given.endpoints);
        let found = Directory::of_user().and_then(|directory| {
            let contexts = if directory.has_contexts() { directory.contexts()? } else { Contexts::default() };
            Ok((directory, contexts))
        });
        let (directory, contexts) = match found {
            Ok(found) => found,
            // Such commands need no contexts.
            Err(_) if named.is_none() && (has_endpoints || Directory::of_user().is_err()) => return Ok(None),
            Err(error) => return Err(error),
        };
        let Some(name) = named.or(contexts.current.as_deref()) else { return Ok(None) };
        if has_endpoints && named.is_none() && !contexts.contexts.contains_key(name) {
            return Ok(None);
        }
        let context = contexts.get(name)?;
        match args.endpoints.iter().find(|endpoint| has_endpoints && !context.has(endpoint)) {
            None => Ok(Some(Self { directory, name: name.to_owned(), context: context.clone() })),
            // One of the two is a mistake, and the command could change the wrong cluster.
            Some(other) if args.given.context_flag => Err(not_of_context(other, name)),
            Some(_) => Ok(None),
        }
    }

    /// Returns the sign-in, unless the context has got other nodes since.
    pub(crate) fn sign_in(&self) -> Result<Option<SignIn>, CliError> {
        Ok(self.directory.sign_in(&self.name)?.filter(|sign_in| sign_in.covers(&self.context)))
    }
}

impl Contexts {
    pub(crate) fn get(&self, name: &str) -> Result<&Context, CliError> {
        self.contexts.get(name).ok_or_else(|| CliError::Input {
            exit: ExitStatus::NotFound,
            detail: format!("there is no context {name}"),
            hint: "`campanile context ls` lists them, and `campanile context put` creates one".into(),
        })
    }
}

impl Context {
    /// Returns what the connection flags say.
    pub(crate) fn of(args: &Connect) -> Self {
        let Connect { endpoints, token_file, ca_file, cert_file, key_file, .. } = args.clone();
        Self { endpoints, token_file, ca_file, cert_file, key_file }
    }

    /// Returns the flags, with the values of this context for those that are not set.
    pub(crate) fn complete(&self, args: &Connect) -> Connect {
        let mut args = args.clone();
        if !args.given.endpoints {
            args.endpoints.clone_from(&self.endpoints);
        }
        args.token_file = args.token_file.or_else(|| self.token_file.clone());
        args.ca_file = args.ca_file.or_else(|| self.ca_file.clone());
        if args.cert_file.is_none() && args.key_file.is_none() {
            (args.cert_file, args.key_file) = (self.cert_file.clone(), self.key_file.clone());
        }
        args
    }

    /// Returns a client with these nodes and certificates. It has `token`, and does not read the token file.
    pub(crate) fn client(&self, token: Option<Token>, timeout: Duration) -> Result<Client, CliError> {
        let endpoints = self.endpoints.iter().map(|text| Endpoint::parse(text)).collect::<Result<_, _>>()?;
        let Self { ca_file, cert_file, key_file, .. } = self.clone();
        Ok(Client::new(Options {
            endpoints,
            token,
            timeout,
            tls: ClientTls { ca_file, cert_file, key_file },
        })?)
    }

    /// Checks the addresses and files. Returns the context in a form that works in every directory.
    pub(crate) fn checked(mut self) -> Result<Self, CliError> {
        let token = self.token_file.as_deref().map(Token::from_file).transpose()?;
        self.endpoints =
            self.client(token, Duration::ZERO)?.endpoints().iter().map(Endpoint::to_string).collect();
        let files = [&mut self.token_file, &mut self.ca_file, &mut self.cert_file, &mut self.key_file];
        for file in files.into_iter().flatten() {
            *file = std::path::absolute(&*file)?;
            if !file.is_file() {
                let hint = "a context stores the path, so later commands must be able to read it again";
                return Err(CliError::usage(format!("{} is not a regular file", file.display()), hint));
            }
        }
        Ok(self)
    }

    pub(crate) fn has(&self, endpoint: &str) -> bool {
        contains(&self.endpoints, endpoint)
    }
}

impl SignIn {
    /// Returns true if all nodes of a context may get these tokens.
    pub(crate) fn covers(&self, context: &Context) -> bool {
        context.endpoints.iter().all(|endpoint| contains(&self.endpoints, endpoint))
    }
}

/// Returns the error for an endpoint that contradicts the context.
pub(crate) fn not_of_context(endpoint: &str, name: &str) -> CliError {
    match Endpoint::parse(endpoint) {
        Err(error) => error.into(),
        Ok(endpoint) => CliError::usage(
            format!("{endpoint} is not an endpoint of the context {name}"),
            "leave out --endpoint and CAMPANILE_ENDPOINT, or name another context with --context",
        ),
    }
}

fn contains(endpoints: &[String], endpoint: &str) -> bool {
    Endpoint::parse(endpoint).is_ok_and(|endpoint| {
        endpoints.iter().any(|own| Endpoint::parse(own).is_ok_and(|own| own == endpoint))
    })
}
