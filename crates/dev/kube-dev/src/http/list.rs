//! List requests and pagination.

use std::collections::HashSet;
use std::sync::Arc;

use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jiff::Timestamp;
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use super::json_response;
use super::query::Query;
use super::target::Target;
use crate::api::Api;
use crate::error::ApiError;
use crate::kinds::Kind;
use crate::store::{name_of, namespace_of};
use crate::table::table;

/// A continue token. The next page begins after this namespace and name.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Token {
    /// The revision of the first page. All pages have it, so that a watch from there misses nothing.
    revision: u64,
    namespace: String,
    name: String,
}

pub(super) fn list(api: &Api, target: &Target, query: &Query, as_table: bool) -> Result<Response, ApiError> {
    let selector = query.selector(target.kind)?;
    let continue_token = query.r#continue.as_deref().filter(|token| !token.is_empty());
    let after = continue_token.map(Token::decode).transpose()?;
    let limit = query.limit.and_then(|limit| usize::try_from(limit).ok()).filter(|&limit| limit > 0);
    let (revision, page, token) = api.read(|store| {
        let revision = after.as_ref().map_or(store.revision(), |after| after.revision);
        // As upstream, a list lacks what is created after its first page. Otherwise a slow client might never reach its end.
        let newer: HashSet<_> = store
            .changes_after(revision)?
            .filter(|change| change.kind == target.kind && change.before.is_none())
            .filter_map(|change| change.after.as_deref().map(place_of))
            .collect();
        let place = after.as_ref().map(|after| (&*after.namespace, &*after.name));
        let mut rest = store
            .list_after(target.kind, &target.namespace, &selector, place)
            .filter(|object| !newer.contains(&place_of(object)));
        let page: Vec<_> = rest.by_ref().take(limit.unwrap_or(usize::MAX)).cloned().collect();
        let remaining = rest.count();
        let token = page.last().filter(|_| remaining > 0).map(|last| (Token::at(revision, last), remaining));
        Ok((revision, page, token))
    })?;
    if as_table {
        return Ok(json_response(200, &table(target.kind, &page, revision, Timestamp::now())));
    }
    let mut metadata = json!({"resourceVersion": revision.to_string()});
    if let Some((token, remaining)) = token {
        metadata["continue"] = token.encode().into();
        // As upstream, the remaining objects are not counted if there is a selector.
        if !query.selects() {
            metadata["remainingItemCount"] = remaining.into();
        }
    }
    Ok(json_response(200, &list_of(target.kind, &page, metadata)))
}

fn place_of(object: &Value) -> (&str, &str) {
    (namespace_of(object), name_of(object))
}

/// Objects as a list of their kind.
pub(super) fn list_of(kind: &Kind, objects: &[Arc<Value>], metadata: Value) -> impl Serialize {
    #[derive(Serialize)]
    #[serde(rename_all = "camelCase")]
    struct List<'a> {
        kind: String,
        api_version: String,
        metadata: Value,
        items: Vec<Item<'a>>,
    }
    let items = objects.iter().map(|object| Item(object)).collect();
    List { kind: format!("{}List", kind.kind), api_version: kind.api_version(), metadata, items }
}

/// An item of a list, without `kind` and `apiVersion`, which the list has.
struct Item<'a>(&'a Value);

impl Serialize for Item<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let fields = self.0.as_object().into_iter().flatten();
        serializer.collect_map(fields.filter(|(name, _)| !matches!(name.as_str(), "kind" | "apiVersion")))
    }
}

impl Token {
    fn at(revision: u64, last: &Value) -> Self {
        Token { revision, namespace: namespace_of(last).to_owned(), name: name_of(last).to_owned() }
    }

    /// The opaque string for clients.
    fn encode(&self) -> String {
        let Token { revision, namespace, name } = self;
        URL_SAFE_NO_PAD.encode(format!("{revision} {namespace} {name}"))
    }

    fn decode(token: &str) -> Result<Self, ApiError> {
        let invalid = || ApiError::bad_request("invalid continue token: continue key is not valid");
        let bytes = URL_SAFE_NO_PAD.decode(token).map_err(|_| invalid())?;
        let text = String::from_utf8(bytes).map_err(|_| invalid())?;
        // Names and namespaces contain no spaces.
        let parts: Vec<_> = text.split(' ').collect();
        let [revision, namespace, name] = parts[..] else { return Err(invalid()) };
        let revision = revision.parse().map_err(|_| invalid())?;
        Ok(Token { revision, namespace: namespace.to_owned(), name: name.to_owned() })
    }
}
