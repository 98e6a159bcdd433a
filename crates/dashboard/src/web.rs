//! The routes of the dashboard, and the files of a replica's status page. The caller adds the check of `Host`.

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use axum::{Json, Router};
use serde::{Deserialize, Serialize};

use crate::Dashboard;
use crate::view::{Kind, View};

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

#[derive(Deserialize)]
struct Subject {
    kind: Kind,
    name: String,
}

#[derive(Deserialize)]
struct Search {
    find: String,
}

/// The dashboard. No request causes a read of ZooKeeper or Kubernetes.
pub fn dashboard(dashboard: Dashboard) -> Router {
    Router::new()
        .route("/overview.json", get(overview))
        .route("/details.json", get(details))
        .route("/search.json", get(search))
        .with_state(dashboard)
        .merge(files(include_str!("../assets/dashboard.html"), include_str!("../assets/dashboard.js")))
}

/// The status page, without its `/status.json`.
pub fn status_page() -> Router {
    files(include_str!("../assets/status.html"), include_str!("../assets/status.js"))
}

fn files(page: &'static str, script: &'static str) -> Router {
    Router::new()
        .route("/", file(HTML, page))
        .route("/page.js", file(SCRIPT, script))
        .route("/shared.js", file(SCRIPT, include_str!("../assets/shared.js")))
        .route("/page.css", file(CSS, include_str!("../assets/page.css")))
}

fn file(kind: &'static str, text: &'static str) -> MethodRouter {
    get(async move || ([(CONTENT_TYPE, kind)], text))
}

async fn overview(State(dashboard): State<Dashboard>) -> Response {
    respond(dashboard, |view| view.overview()).await
}

async fn details(State(dashboard): State<Dashboard>, Query(subject): Query<Subject>) -> Response {
    respond(dashboard, move |view| view.details(subject.kind, &subject.name)).await
}

async fn search(State(dashboard): State<Dashboard>, Query(search): Query<Search>) -> Response {
    respond(dashboard, move |view| view.search(&search.find)).await
}

/// An answer can visit every registration, so it is computed off the runtime's workers.
async fn respond<T: Serialize>(
    dashboard: Dashboard,
    answer: impl FnOnce(&View<'_>) -> T + Send + 'static,
) -> Response {
    let response = tokio::task::spawn_blocking(move || Json(dashboard.query(answer)).into_response()).await;
    response.unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response())
}
