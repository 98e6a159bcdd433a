//! A bearer token in a file that is renewed before the token expires.
//!
//! kube's own reader keeps the line break at the end of the file, and then fails to build the header.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderValue, Request};

/// The token as last read from its file.
#[derive(Clone)]
pub(super) struct Token {
    path: PathBuf,
    last: Arc<Mutex<(HeaderValue, Instant)>>,
}

/// How often the file is read again, as in client-go.
const READ_AGAIN: Duration = Duration::from_secs(60);

impl Token {
    pub(super) fn read(path: PathBuf) -> anyhow::Result<Self> {
        let last = Arc::new(Mutex::new((header(&path)?, Instant::now())));
        Ok(Token { path, last })
    }

    /// Adds the token to a request. If the file cannot be read any more, the last token is used.
    pub(super) fn authorize<B>(&self, mut request: Request<B>) -> Request<B> {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if last.1.elapsed() > READ_AGAIN {
            let now = header(&self.path).unwrap_or_else(|_| last.0.clone());
            *last = (now, Instant::now());
        }
        request.headers_mut().insert(AUTHORIZATION, last.0.clone());
        request
    }
}

fn header(path: &std::path::Path) -> anyhow::Result<HeaderValue> {
    let file = || format!("the token in {}", path.display());
    let token = text::word(&text::read(path).with_context(file)?);
    if token.is_empty() {
        bail!("{} is empty", file());
    }
    let mut header = HeaderValue::try_from(format!("Bearer {token}"))
        .map_err(|_| anyhow::anyhow!("{} contains a line break or another invalid character", file()))?;
    header.set_sensitive(true);
    Ok(header)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trailing_newline_after_the_token_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("token");
        for (written, expected) in [("abc\r\n", Some("Bearer abc")), ("\n", None), ("a\nb", None)] {
            std::fs::write(&path, written).unwrap();
            let token = Token::read(path.clone()).ok();
            let header =
                token.map(|token| token.authorize(Request::new(())).headers()[AUTHORIZATION].clone());
            assert_eq!(header.as_ref().map(|header| header.to_str().unwrap()), expected);
        }
    }
}
