//! What the release of the API server supports.

use kube::Client;

/// Whether a hook can be the `sleep` action, which is enabled from Kubernetes 1.30 on.
///
/// # Errors
/// The version cannot be read.
pub async fn has_sleep_action(client: &Client) -> kube::Result<bool> {
    let version = client.apiserver_version().await?;
    // Providers append to it, as in `29+`.
    let minor = version.minor.trim_end_matches('+').parse::<u32>();
    Ok(minor.is_ok_and(|minor| minor >= 30))
}
