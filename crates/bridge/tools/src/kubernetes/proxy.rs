//! Finds the proxy for an address in the environment, by the rules of Go, which kubectl follows.
//!
//! kube reads NO_PROXY only for a kubeconfig, not in a pod, and fails on entries that kubectl accepts, such as an empty one.

use std::net::IpAddr;

use anyhow::Context;
use axum::http::Uri;
use ipnet::IpNet;

/// Reads HTTPS_PROXY, HTTP_PROXY and NO_PROXY, or the same names in lower case.
pub(super) fn of_environment(server: &Uri) -> anyhow::Result<Option<Uri>> {
    proxy(server, |name| std::env::var(name).ok()).map(|url| parsed(&url)).transpose()
}

/// Parses the address of a proxy. The default scheme is `http`.
pub(super) fn parsed(url: &str) -> anyhow::Result<Uri> {
    let url = match url.split_once("://") {
        // With both schemes the proxy resolves host names here.
        Some(("socks5h", rest)) => format!("socks5://{rest}"),
        Some(_) => url.to_owned(),
        None => format!("http://{url}"),
    };
    // Do not quote the address, since it may contain a password.
    url.parse()
        .ok()
        .context("the proxy for the Kubernetes API is not a valid URL, like http://proxy.example:3128")
}

fn proxy(server: &Uri, variable: impl Fn(&str) -> Option<String>) -> Option<String> {
    let set = |name: &str| {
        let either = [name.to_owned(), name.to_ascii_lowercase()];
        either.iter().filter_map(|name| variable(name)).find(|value| !value.is_empty())
    };
    let (name, port) = match server.scheme_str() {
        Some("https") => ("HTTPS_PROXY", 443),
        _ => ("HTTP_PROXY", 80),
    };
    let port = server.port_u16().unwrap_or(port);
    let host = server.host()?.trim_matches(['[', ']']).to_ascii_lowercase();
    let ip = host.parse::<IpAddr>().ok();
    let is_here = host == "localhost" || ip.is_some_and(|ip| ip.is_loopback());
    let exceptions = set("NO_PROXY").unwrap_or_default();
    let is_direct = is_here || exceptions.split(',').any(|exception| has(exception, &host, ip, port));
    set(name).filter(|_| !is_direct)
}

/// Whether an entry of NO_PROXY matches a host. `shop.example` also matches its subdomains, `.shop.example` only those.
fn has(exception: &str, host: &str, ip: Option<IpAddr>, port: u16) -> bool {
    let exception = exception.trim().to_ascii_lowercase();
    if let Ok(range) = exception.parse::<IpNet>() {
        return ip.is_some_and(|ip| range.contains(&ip));
    }
    let (name, only) = match exception.rsplit_once(':') {
        Some((name, only)) if exception.parse::<IpAddr>().is_err() => (name, Some(only)),
        _ => (&*exception, None),
    };
    if only.is_some_and(|only| only != port.to_string()) {
        return false;
    }
    if let Ok(address) = name.trim_matches(['[', ']']).parse::<IpAddr>() {
        return ip == Some(address);
    }
    match name.strip_prefix('*').unwrap_or(name) {
        "" => name == "*",
        name if name.starts_with('.') => host.ends_with(name),
        name => host == name || host.strip_suffix(name).is_some_and(|rest| rest.ends_with('.')),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_in_no_proxy_are_reached_directly() {
        for (server, exceptions, is_direct) in [
            ("https://k8s.example:6443", "", false),
            ("https://k8s.example:6443", "k8s.example", true),
            ("https://k8s.example:6443", "other, EXAMPLE", true),
            ("https://k8s.example:6443", ".example", true),
            ("https://k8s.example:6443", "*.example", true),
            ("https://k8s.example:6443", "ample", false),
            ("https://k8s.example:6443", ".k8s.example", false),
            ("https://k8s.example:6443", "k8s.example:6443", true),
            ("https://k8s.example:6443", "k8s.example:443", false),
            ("https://k8s.example:6443", "*", true),
            ("https://10.1.2.3:6443", "10.0.0.0/8", true),
            ("https://10.1.2.3:6443", "10.1.2.3", true),
            ("https://10.1.2.3:6443", "10.1.2.3:6443", true),
            ("https://10.1.2.3:6443", "11.0.0.0/8,10.1.2.4", false),
            ("https://[fd00::1]:6443", "fd00::1", true),
            ("https://[fd00::1]:6443", "[fd00::1]:6443", true),
            ("https://localhost:6443", "", true),
            ("https://127.0.0.1:6443", "", true),
            ("https://[::1]:6443", "", true),
        ] {
            let variable = |name: &str| match name {
                "https_proxy" => Some("proxy:3128".to_owned()),
                "NO_PROXY" => Some(exceptions.to_owned()),
                _ => None,
            };
            let found = proxy(&server.parse().unwrap(), variable);
            assert_eq!(found.is_none(), is_direct, "{server} {exceptions:?}");
        }
    }

    #[test]
    fn each_scheme_has_its_variable() {
        let variable = |name: &str| (name == "HTTPS_PROXY").then(|| "http://proxy:3128".to_owned());
        let of = |server: &str| proxy(&server.parse().unwrap(), variable);
        assert_eq!((of("http://k8s.example"), of("https://k8s.example").is_some()), (None, true));
        for (url, expected) in
            [("proxy:3128", "http://proxy:3128/"), ("socks5h://proxy:1080", "socks5://proxy:1080/")]
        {
            assert_eq!(parsed(url).unwrap(), expected);
        }
        assert!(!format!("{:#}", parsed("http://u:s3 cret@proxy").unwrap_err()).contains("s3 cret"));
    }
}
