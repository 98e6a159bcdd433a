//! The manifest that moves an application.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use zoobridge_model::format::Format;
use zoobridge_model::{Host, ZnodePath, is_label};
use zoobridge_publish::Roots;
use zoobridge_publish::manifest::{
    Application, DEFAULT_STAGING, HostsByApplication, Manifest, ManifestOptions, Note, Obstacle,
    Registration, SecondName, Surroundings, host_names, manifest,
};
use zoobridge_publish::split::{SourceKind, SourceName};

use super::details::Selection;
use super::{Location, View, namespace_of};
use crate::registry::{Directory, Hidden, Offer, Owner};
use crate::text::{Message, Phrase, Text};

/// What a user has entered beside the manifest. An empty field has its default.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ManifestFields {
    /// That of the objects. By default, that of the application's Services and pods, if they have only one.
    pub namespace: String,
    /// The application's image.
    pub image: String,
    /// The address of the registry, as the application has it.
    pub address: String,
}

/// The manifest on an application's page.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ManifestCard {
    /// The command that prints it, and takes further options.
    pub command: String,
    /// The namespace of its objects.
    pub namespace: Option<String>,
    /// Why there is none.
    pub obstacle: Option<Text>,
    /// Why it cannot be applied as it is.
    pub gaps: Vec<Text>,
    /// Whether it has placeholders for values that only the command prints.
    pub hides_values: bool,
    /// What it assumes, and what no registration shows.
    pub notes: Vec<Text>,
    /// The Service and the Deployment.
    pub objects: Option<String>,
    /// The values of the example chart.
    pub values: Option<String>,
}

impl<'m> View<'m> {
    /// The manifest of an application, from the registrations that no bridge has written.
    ///
    /// # Errors
    /// See [`manifest`].
    pub fn manifest(&self, application: &str, options: &ManifestOptions) -> Result<Manifest, Obstacle> {
        self.manifest_of(&self.application_to_move(application), options)
    }

    /// The host names whose addresses the manifest of an application needs.
    #[must_use]
    pub fn host_names(&self, application: &str) -> BTreeSet<Host> {
        let application = self.application_to_move(application);
        host_names(&application.hosts(), &self.other_framework(&application))
    }

    /// Whether the application is listed as a consumer.
    #[must_use]
    pub fn is_consumer(&self, application: &str) -> bool {
        self.references(application).next().is_some()
    }

    fn manifest_of(
        &self,
        application: &Application<'_>,
        options: &ManifestOptions,
    ) -> Result<Manifest, Obstacle> {
        let second = match &options.second_name {
            SecondName::Is(name) => Some(self.application_to_move(name)),
            SecondName::Unknown | SecondName::None => None,
        };
        let unreadable = self.unreadable_paths();
        let other_framework = self.other_framework(application);
        manifest(application, &Surroundings { unreadable, second, other_framework }, options)
    }

    fn application_to_move<'a>(&'a self, name: &'a str) -> Application<'a> {
        let directories = self.registry.names.values().flatten();
        Application {
            name,
            registrations: directories
                .flat_map(|directory| self.own_registrations(directory, name))
                .collect(),
            names_protocols: self.references(name).any(|offer| offer.names_protocol),
        }
    }

    /// What the application asks for as a consumer.
    fn references(&self, application: &str) -> impl Iterator<Item = &'m Offer> {
        let consumers = self.registry.names.values().flatten().flat_map(|directory| &directory.consumers);
        consumers.filter(move |one| one.process.application == application).map(|one| &*one.offer)
    }

    /// The applications that register themselves with Dubbo if this one does with Spring Cloud, or the reverse.
    fn other_framework(&self, application: &Application<'_>) -> HostsByApplication<'m> {
        let is_spring = application.is_spring();
        let mut hosts = HostsByApplication::new();
        for provider in self.registry.names.values().flatten().flat_map(|directory| &directory.providers) {
            let format = provider.offer.kind.format();
            let is_other = format.is_some_and(|format| (format == Format::Spring) != is_spring);
            if is_other && !self.registry.is_published(&provider.process) {
                hosts.entry(&provider.process.application).or_default().insert(&provider.process.host);
            }
        }
        hosts
    }

    /// The roots and directories in which an ACL may hide providers.
    fn unreadable_paths(&self) -> Vec<&'m ZnodePath> {
        let hidden = self.registry.names.values().flatten().filter(|directory| directory.hides_providers);
        let is_root = |path: &ZnodePath| self.sources.roots.iter().any(|(_, root)| root == path);
        let roots =
            self.registry.denied.iter().filter(|(path, what)| **what == Hidden::Names && is_root(path));
        roots.map(|(path, _)| path).chain(hidden.map(|directory| &directory.path)).collect()
    }

    /// `None` while the registry is read, and for an application that has no provider to move.
    pub(super) fn manifest_card(
        &self,
        application: &str,
        selection: &Selection<'m>,
        services: &BTreeSet<&'m str>,
        fields: &ManifestFields,
    ) -> Option<ManifestCard> {
        if !self.is_current() {
            return None;
        }
        let to_move = self.application_to_move(application);
        if to_move.registrations.is_empty() {
            return None;
        }
        let mut options = ManifestOptions {
            connect: self.sources.ensemble.connect.to_string(),
            // The bridge's root of each format comes first, and the last insertion wins.
            roots: Roots(self.sources.roots.iter().rev().cloned().collect()),
            staging: self.sources.staging().cloned(),
            is_outside: self.runs_only_outside(selection),
            namespace: entered(&fields.namespace)
                .or_else(|| self.only_namespace(selection, services))
                .filter(|name| is_label(name)),
            image: entered(&fields.image).filter(|image| is_image(image)),
            address: entered(&fields.address),
            is_old_kubernetes: self.cluster.lacks_sleep_action,
            kept_split: self
                .releases(services)
                .iter()
                .find_map(|release| SourceName::parse(&release.source).ok()),
            ..ManifestOptions::default()
        };
        let service = options.service_name(application);
        options.is_rollout =
            options.kept_split.as_ref().is_some_and(|source| source.kind == SourceKind::Rollout);
        // The marks of a split are no share.
        let listed = || self.kept_share(application, &service, None).filter(|_| options.kept_split.is_none());
        options.kept_share = self.annotated_share(&service, services).or_else(listed);
        // The command may find no evidence of the share, and must then print 0 %.
        options.is_outside |= options.kept_share.is_some() && !self.has_pods_without_share(application);
        let card = ManifestCard {
            command: command(application, &options),
            namespace: options.namespace.clone(),
            ..ManifestCard::default()
        };
        let Manifest { notes, objects, values } = match self.manifest_of(&to_move, &options) {
            Ok(manifest) => manifest,
            // The user may still be typing it.
            Err(obstacle @ (Obstacle::Address(_) | Obstacle::OtherRoot(..))) if options.address.is_some() => {
                return Some(ManifestCard { gaps: vec![obstacle.text()], ..card });
            }
            Err(obstacle) => return Some(ManifestCard { obstacle: Some(obstacle.text()), ..card }),
        };
        let (hidden, mut notes): (Vec<_>, Vec<_>) =
            notes.into_iter().partition(|note| matches!(note, Note::HiddenMetadata | Note::HiddenTemplate));
        let needed = [
            options.namespace.is_none().then_some(Message::NeedsNamespace),
            options.image.is_none().then_some(Message::NeedsImage),
            notes.contains(&Note::Loopback).then_some(Message::NeedsAddress),
        ];
        // These name options, for which the page has fields.
        notes.retain(|note| !matches!(note, Note::Loopback | Note::Image));
        Some(ManifestCard {
            gaps: hidden.iter().map(Phrase::text).chain(needed.iter().flatten().map(Phrase::text)).collect(),
            hides_values: !hidden.is_empty(),
            notes: notes.iter().map(Phrase::text).collect(),
            objects: Some(objects),
            values,
            ..card
        })
    }

    /// The namespace of an application's pods and of the Services that publish them, if they have only one.
    fn only_namespace(&self, selection: &Selection<'m>, services: &BTreeSet<&'m str>) -> Option<String> {
        let processes = selection.provided.values().flatten().map(|provider| &provider.process);
        let pods = processes.filter_map(|process| Some(self.pod_at(&process.host, process.port)?.1));
        let publishing = services.iter().copied().filter(|key| !self.related_service(key).imported);
        let namespaces = BTreeSet::from_iter(pods.chain(publishing).map(namespace_of));
        namespaces.first().filter(|_| namespaces.len() == 1).map(ToString::to_string)
    }

    /// Whether every provider of the application that can be read runs outside the cluster. A pod registers all its
    /// interfaces, so one that cannot be read hides no pod.
    fn runs_only_outside(&self, selection: &Selection<'m>) -> bool {
        selection
            .provided
            .values()
            .flatten()
            .all(|provider| self.locate(&provider.process).0 == Location::Outside)
    }

    fn own_registrations(
        &self,
        directory: &'m Directory,
        application: &str,
    ) -> impl Iterator<Item = Registration<'m>> {
        let providers = directory.providers.iter().filter(move |provider| {
            provider.process.application == application && !self.registry.is_published(&provider.process)
        });
        providers.filter_map(move |provider| {
            let mut of_name = directory.path.clone();
            if directory.format.between().is_some() {
                of_name = of_name.parent()?;
            }
            Some(Registration {
                root: of_name.parent()?,
                directory: &directory.path,
                host: &provider.process.host,
                port: provider.process.port?,
                is_persistent: provider.process.owner == Owner::Nobody,
                kind: &provider.offer.kind,
            })
        })
    }
}

fn entered(field: &str) -> Option<String> {
    Some(field.trim().to_owned()).filter(|text| !text.is_empty())
}

/// Whether a text has only the characters of a reference to an image, and the lower-case repository of one.
fn is_image(text: &str) -> bool {
    let last_part = text.split('@').next().and_then(|name| name.rsplit('/').next()).unwrap_or_default();
    let repository = last_part.split(':').next().unwrap_or_default();
    text.chars().all(|c| c.is_ascii_alphanumeric() || "-._/:@".contains(c))
        && [text, repository].iter().all(|part| part.starts_with(|c: char| c.is_ascii_alphanumeric()))
        && !repository.contains(|c: char| c.is_ascii_uppercase())
        && !text.ends_with([':', '@'])
}

/// The command line that has these options.
fn command(application: &str, options: &ManifestOptions) -> String {
    let mut words =
        ["zoobridge", "manifest", "--server", options.connect.as_str()].map(str::to_owned).to_vec();
    for format in [Format::Dubbo, Format::Dubbo3, Format::Spring] {
        if let Some(root) = options.roots.0.get(&format).filter(|root| root.as_str() != format.default_root())
        {
            words.extend(["--bridge-root".to_owned(), format!("{format}={root}")]);
        }
    }
    if let Some(root) = options.staging.as_ref().filter(|root| root.as_str() != DEFAULT_STAGING) {
        words.extend(["--staging-root".to_owned(), root.to_string()]);
    }
    for (option, value) in
        [("--namespace", &options.namespace), ("--image", &options.image), ("--address", &options.address)]
    {
        words.extend(value.iter().flat_map(|value| [option.to_owned(), value.clone()]));
    }
    if options.is_outside {
        words.push("--outside".to_owned());
    }
    words.extend(options.is_old_kubernetes.then(|| "--old-kubernetes".to_owned()));
    words.extend(options.is_rollout.then(|| "--rollout".to_owned()));
    words.extend(application.starts_with('-').then(|| "--".to_owned()));
    words.push(application.to_owned());
    Vec::from_iter(words.iter().map(|word| shell_word(word))).join(" ")
}

fn shell_word(text: &str) -> String {
    if !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._/:,=".contains(c)) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}
