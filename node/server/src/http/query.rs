//! Reads query parameters by name. Unknown ones are errors: if `?dry_run=true` were ignored, the request would change
//! data.

use std::collections::BTreeMap;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::response::Response;
use campanile_api::page::{DEFAULT_LIMIT, MAX_LIMIT};
use campanile_api::problem::{Code, Problem};
use campanile_api::{suggest, time};
use campanile_core::model::definition::ScheduleName;
use campanile_core::primitives::time::{Span, Timestamp};

use super::response::{ApiError, problem_response};
use crate::auth::Principal;
use crate::history::NamespaceFilter;
use crate::service::Consistency;

#[derive(Debug)]
pub(crate) struct QueryParams {
    given: BTreeMap<String, Vec<String>>,
    known: Vec<&'static str>,
    /// The user of the request. `None` only in tests, and where no parameter names a schedule or namespace.
    principal: Option<Principal>,
}

/// The parameters that select a page of a list.
#[derive(Debug, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct PageParams {
    /// The page size. The default is 100.
    #[param(value_type = Option<u32>, minimum = 1, maximum = 1000)]
    pub(crate) limit: usize,
    /// The `next_page_token` of the previous page.
    pub(crate) page_token: Option<String>,
}

impl QueryParams {
    /// Parses a query string. `forward` is read elsewhere and accepted by every operation.
    pub(crate) fn parse(query: Option<&str>) -> Self {
        let mut given: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (name, value) in url::form_urlencoded::parse(query.unwrap_or_default().as_bytes()) {
            given.entry(name.into_owned()).or_default().push(value.into_owned());
        }
        given.remove("forward");
        Self { given, known: Vec::new(), principal: None }
    }

    /// Returns all values of a parameter that can be repeated.
    pub(crate) fn all(&mut self, name: &'static str) -> Vec<String> {
        self.known.push(name);
        self.given.remove(name).unwrap_or_default()
    }

    /// Returns each `label`, which is `key=value` or only a key.
    pub(crate) fn labels(&mut self) -> Vec<(String, Option<String>)> {
        let split = |text: String| match text.split_once('=') {
            Some((key, value)) => (key.to_owned(), Some(value.to_owned())),
            None => (text, None),
        };
        self.all("label").into_iter().map(split).collect()
    }

    /// Returns a parameter that can occur only once. An empty value counts as left out.
    pub(crate) fn one(&mut self, name: &'static str) -> Result<Option<String>, Problem> {
        let mut values = self.all(name);
        match values.len() {
            0 | 1 => Ok(values.pop().filter(|value| !value.is_empty())),
            _ => Err(Problem::bad_request(format!("the query parameter {name:?} is set more than once"))),
        }
    }

    /// Returns a whole number from `min` to `max`.
    pub(crate) fn number(
        &mut self,
        name: &'static str,
        min: usize,
        max: usize,
    ) -> Result<Option<usize>, Problem> {
        let Some(given) = self.one(name)? else { return Ok(None) };
        let number = given.parse().ok().filter(|number| (min..=max).contains(number));
        number.map(Some).ok_or_else(|| {
            Problem::bad_request(format!(
                "the query parameter {name:?} must be a number between {min} and {max}, not {given:?}"
            ))
        })
    }

    /// Returns a boolean. The default is `false`.
    pub(crate) fn flag(&mut self, name: &'static str) -> Result<bool, Problem> {
        Ok(self.enum_value(name, &["true", "false"])? == Some("true"))
    }

    /// Returns the maximum number of items per page.
    pub(crate) fn limit(&mut self) -> Result<usize, Problem> {
        Ok(self.number("limit", 1, MAX_LIMIT)?.unwrap_or(DEFAULT_LIMIT))
    }

    /// Returns the page of a list that a request asks for.
    pub(crate) fn page(&mut self) -> Result<PageParams, Problem> {
        Ok(PageParams { limit: self.limit()?, page_token: self.one("page_token")? })
    }

    /// Returns a time in RFC 3339.
    pub(crate) fn instant(&mut self, name: &'static str) -> Result<Option<Timestamp>, Problem> {
        let Some(given) = self.one(name)? else { return Ok(None) };
        // An unescaped `+` in a UTC offset arrives as a space.
        let instant = time::parse(&given).or_else(|| time::parse(&given.replace(' ', "+")));
        instant.map(Some).ok_or_else(|| {
            Problem::bad_request(format!(
                "the query parameter {name:?} must be an RFC 3339 time, not {given:?}"
            ))
        })
    }

    /// Returns a duration of at most `max`.
    pub(crate) fn span(&mut self, name: &'static str, max: Span) -> Result<Option<Span>, Problem> {
        let Some(given) = self.one(name)? else { return Ok(None) };
        let span = given.parse::<Span>().ok().filter(|span| *span <= max);
        span.map(Some).ok_or_else(|| {
            Problem::bad_request(format!(
                "the query parameter {name:?} must be a duration of at most {max}, such as 30s, not {given:?}"
            ))
        })
    }

    /// Returns one of the given words.
    pub(crate) fn enum_value(
        &mut self,
        name: &'static str,
        words: &[&'static str],
    ) -> Result<Option<&'static str>, Problem> {
        let Some(given) = self.one(name)? else { return Ok(None) };
        let word = words.iter().find(|word| **word == given).copied();
        word.map(Some).ok_or_else(|| {
            let hint = suggest::did_you_mean(&given, words);
            Problem::bad_request(format!("the query parameter {name:?} cannot be {given:?}: {hint}"))
        })
    }

    pub(crate) fn consistency(&mut self) -> Result<Consistency, Problem> {
        Ok(match self.enum_value("consistency", &["linearizable", "stale"])? {
            Some("stale") => Consistency::Stale,
            _ => Consistency::Linearizable,
        })
    }

    /// Returns a schedule name. Fails if the user has no access to its namespace.
    pub(crate) fn schedule(&mut self) -> Result<Option<ScheduleName>, Problem> {
        self.one("schedule")?.map(|given| self.schedule_name(&given)).transpose()
    }

    /// Returns the schedule names of a parameter that is repeated up to `max` times. Fails like
    /// [`QueryParams::schedule`], and if there is none.
    pub(crate) fn schedules(&mut self, max: usize) -> Result<Vec<ScheduleName>, Problem> {
        let given = self.all("schedule");
        if !(1..=max).contains(&given.len()) {
            let detail =
                format!("the query parameter \"schedule\" must be set 1 to {max} times, not {}", given.len());
            return Err(Problem::bad_request(detail));
        }
        given.iter().map(|name| self.schedule_name(name)).collect()
    }

    fn schedule_name(&self, given: &str) -> Result<ScheduleName, Problem> {
        let name = ScheduleName::parse(given).map_err(|bad| {
            Problem::bad_request(format!("the query parameter \"schedule\": the {} {}", bad.segment, bad.why))
        })?;
        self.principal.iter().try_for_each(|user| user.check_namespace(name.namespace()))?;
        Ok(name)
    }

    /// Returns the namespace in the parameter `namespace`, or all that the user can see. Fails if the user cannot see
    /// it.
    pub(crate) fn namespaces(&mut self) -> Result<NamespaceFilter, Problem> {
        let Some(given) = self.one("namespace")? else { return Ok(self.visible_namespaces()) };
        self.principal.iter().try_for_each(|user| user.check_namespace(&given))?;
        let mut selected = NamespaceFilter::only(&given);
        selected.is_voluntary = self.visible_namespaces().is_all();
        Ok(selected)
    }

    /// Returns the namespaces that the user can see, for operations without the parameter `namespace`.
    pub(crate) fn visible_namespaces(&self) -> NamespaceFilter {
        self.principal.as_ref().map(Principal::namespaces).unwrap_or_default()
    }

    /// Returns the read consistency of a request without further parameters.
    pub(crate) fn finish_read(mut self) -> Result<Consistency, Problem> {
        let consistency = self.consistency()?;
        self.reject_unknown()?;
        Ok(consistency)
    }

    /// Fails if there are parameters that were not read.
    pub(crate) fn reject_unknown(self) -> Result<(), Problem> {
        match self.given.keys().next() {
            None => Ok(()),
            Some(name) if self.known.is_empty() => {
                Err(Problem::bad_request(format!("unknown query parameter {name:?}: this path has none")))
            }
            Some(name) => {
                let hint = suggest::did_you_mean(name, &self.known);
                Err(Problem::bad_request(format!("unknown query parameter {name:?}: {hint}")))
            }
        }
    }
}

/// Rejects requests with query parameters.
#[derive(Debug)]
pub(crate) struct NoParams;

impl<S: Sync> FromRequestParts<S> for QueryParams {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        // Without the user, a list would show all namespaces.
        let principal = parts.extensions.get::<Principal>().cloned();
        let principal = principal.ok_or_else(|| Problem::new(Code::Internal, "the request has no user"))?;
        Ok(Self { principal: Some(principal), ..Self::parse(parts.uri.query()) })
    }
}

impl<S: Sync> FromRequestParts<S> for NoParams {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        QueryParams::parse(parts.uri.query()).reject_unknown()?;
        Ok(Self)
    }
}

/// For reads without other parameters.
impl<S: Sync> FromRequestParts<S> for Consistency {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Response> {
        QueryParams::parse(parts.uri.query()).finish_read().map_err(|problem| problem_response(&problem))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_decoded_and_invalid_or_unknown_ones_are_rejected() {
        let mut params = QueryParams::parse(Some(
            "limit=5&label=a%3Db&label=c&after=2026-01-01T00:00:00+02:00&forward=false",
        ));
        assert_eq!(params.limit(), Ok(5));
        assert_eq!(params.all("label"), ["a=b", "c"]);
        assert_eq!(params.instant("after"), Ok(time::parse("2025-12-31T22:00:00Z")));
        assert_eq!(params.reject_unknown(), Ok(()));
        for bad in ["limit=0", "limit=1001", "limit=x", "limit=1&limit=2", "limt=3", "dry_run=true"] {
            let mut params = QueryParams::parse(Some(bad));
            assert!(params.limit().and_then(|_| params.reject_unknown()).is_err(), "{bad}");
        }
    }
}
