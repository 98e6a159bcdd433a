//! The Services that a command line names, also in kubectl's forms.

use k8s_openapi::api::core::v1::Service;
use kube::Api;
use kube::api::ListParams;
use zoobridge_core::model::{MemberSource, ServiceKey};

use super::{Common, bindings};
use crate::cli::kubernetes::{current_namespace, kubernetes};

// The command line of tools for some Services, or for all.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct SomeArgs {
    #[command(flatten)]
    pub(super) common: Common,
    /// Only these Services. `nodes` and `lease/NAMESPACE/NAME` stand for the members of groups,
    /// `configmap/NAMESPACE/NAME` and `secret/NAMESPACE/NAME` for bindings. With -n, leave out the namespace.
    #[arg(value_name = "[NAMESPACE/]SERVICE", value_parser = service)]
    pub(super) services: Vec<ServiceKey>,
    /// Without `services`, all in this namespace.
    #[arg(skip)]
    pub(super) within_namespace: Option<String>,
}

// The command line of tools for one Service.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct OneArgs {
    #[command(flatten)]
    pub(super) common: Common,
    /// The Service. `nodes` and `lease/NAMESPACE/NAME` stand for the members of groups,
    /// `configmap/NAMESPACE/NAME` and `secret/NAMESPACE/NAME` for bindings. With -n, leave out the namespace.
    #[arg(value_name = "[NAMESPACE/]SERVICE", value_parser = service)]
    pub(super) service: ServiceKey,
}

impl SomeArgs {
    /// Applies `-n`.
    pub(in crate::cli) async fn qualify(&mut self, namespace: Option<String>) -> anyhow::Result<()> {
        for key in &mut self.services {
            *key = resolved(key, namespace.as_deref()).await?;
        }
        self.within_namespace = namespace;
        Ok(())
    }

    /// Whether the command line selects this Service.
    pub(super) fn is_about(&self, key: &ServiceKey) -> bool {
        if !self.services.is_empty() {
            return self.services.contains(key);
        }
        // Leases and bound objects have their namespace in their name.
        let namespace = key.name.split('/').nth(1).unwrap_or(&key.namespace);
        self.within_namespace.as_deref().is_none_or(|selected| selected == namespace)
    }

    /// Whether the command line also selects what belongs to no Service.
    pub(super) fn is_about_all(&self) -> bool {
        self.services.is_empty() && self.within_namespace.is_none()
    }
}

impl OneArgs {
    /// Applies `-n`.
    pub(in crate::cli) async fn qualify(&mut self, namespace: Option<&str>) -> anyhow::Result<()> {
        self.service = resolved(&self.service, namespace).await?;
        Ok(())
    }
}

/// Parses a name. Without a namespace it must still be [`qualified`].
fn service(text: &str) -> Result<ServiceKey, String> {
    let whole = ServiceKey::new("", text);
    match text.split('/').collect::<Vec<_>>()[..] {
        _ if !is_service(&whole) => Ok(whole),
        [name] if !name.is_empty() => Ok(whole),
        [namespace, name] if !namespace.is_empty() && !name.is_empty() => {
            Ok(ServiceKey::new(namespace, name))
        }
        _ => Err("expected NAME or NAMESPACE/NAME".to_owned()),
    }
}

fn is_service(key: &ServiceKey) -> bool {
    MemberSource::of(key).is_none() && !bindings::is_object(key)
}

/// Without `-n`, `svc/NAME` is in the current namespace as in kubectl, unless a namespace `svc` has Services.
async fn resolved(key: &ServiceKey, namespace: Option<&str>) -> anyhow::Result<ServiceKey> {
    let is_kind = matches!(&*key.namespace, "service" | "svc" | "configmap" | "secret" | "lease");
    if namespace.is_none() && is_kind && lacks_services(&key.namespace).await {
        return qualified(key, Some(&current_namespace()?));
    }
    qualified(key, namespace)
}

async fn lacks_services(namespace: &str) -> bool {
    let Ok((client, _)) = kubernetes().await else { return false };
    let page =
        Api::<Service>::namespaced(client, namespace).list_metadata(&ListParams::default().limit(1)).await;
    page.is_ok_and(|page| page.items.is_empty())
}

/// With `-n`, `A/B` is KIND/NAME as in kubectl, if A is a kind. Otherwise A is the namespace.
fn qualified(key: &ServiceKey, namespace: Option<&str>) -> anyhow::Result<ServiceKey> {
    let name = &*key.name;
    Ok(match (&*key.namespace, namespace) {
        _ if !is_service(key) => key.clone(),
        ("", None) => ServiceKey::new(&current_namespace()?, name),
        ("" | "service" | "svc", Some(namespace)) => ServiceKey::new(namespace, name),
        (kind @ ("configmap" | "secret" | "lease"), Some(namespace)) => {
            ServiceKey::new("", &format!("{kind}/{namespace}/{name}"))
        }
        _ => key.clone(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_take_the_namespace_of_the_option() {
        for (text, namespace, expected) in [
            ("carts", Some("shop"), "shop/carts"),
            ("svc/carts", Some("shop"), "shop/carts"),
            ("svc/carts", None, "svc/carts"),
            ("other/carts", Some("shop"), "other/carts"),
            ("configmap/orders", Some("shop"), "configmap/shop/orders"),
            ("lease/other/lock", Some("shop"), "lease/other/lock"),
            ("nodes", Some("shop"), "nodes"),
        ] {
            assert_eq!(qualified(&service(text).unwrap(), namespace).unwrap(), service(expected).unwrap());
        }
        for invalid in ["", "/carts", "shop/", "a/b/c"] {
            assert!(service(invalid).is_err(), "{invalid}");
        }
    }
}
