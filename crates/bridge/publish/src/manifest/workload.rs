//! Writes a workload as the objects of the tutorials, and as the values with which the example chart renders them.

use serde_json::{Value, json};
use zoobridge_model::{ANNOTATION_PREFIX, GATE};

use super::rollout::{Strategy, active_service};
use super::{GRACE_SECONDS, ManifestOptions};
use crate::adopt::prefixed;
use crate::adopt::yaml::{document, flow, text};
use crate::request::{Annotations, SERVICE_LABEL, STRICT};
use crate::split::{self, SourceKind, SourceName};

/// A Service that publishes the pods. Annotations lack their prefix.
#[derive(Default)]
pub(super) struct Service {
    pub(super) name: String,
    /// Those that the chart derives from its values.
    pub(super) annotations: Annotations,
    pub(super) further_annotations: Annotations,
    /// The names are written only if there are several.
    pub(super) ports: Vec<(String, u16)>,
    /// In percent. Without one, the annotation is a comment.
    pub(super) share: Option<u8>,
}

/// What depends on the application's frameworks.
#[derive(Default)]
pub(super) struct Workload {
    /// The Service that the pods' label names.
    pub(super) service: Service,
    /// That of the other framework, since a Service has one source of exports.
    pub(super) second_service: Option<Service>,
    pub(super) pod_annotations: Annotations,
    pub(super) host_ports: Vec<u16>,
    pub(super) probe: Value,
    /// How long consumers may take to learn of a new pod, or to forget an old one.
    pub(super) drain_seconds: u32,
    pub(super) hook: Value,
    pub(super) variables: Vec<Variable>,
    /// The framework's keys below `zoobridge`.
    pub(super) chart_values: Value,
    /// `None` for a Deployment.
    pub(super) strategy: Option<Strategy>,
}

/// An environment variable of the container.
pub(super) struct Variable {
    /// Its entry in `env`.
    pub(super) entry: Value,
    /// Whether a rollback removes it.
    pub(super) is_marked: bool,
    /// Whether the chart's `env` has it. The chart adds the others itself.
    pub(super) is_in_values: bool,
}

/// The end of the lines that a rollback removes.
const MARK: &str = "  # zoobridge";
const IMAGE: &str = "IMAGE";
/// Deleting the Service would withdraw all its pods, so Helm, Argo CD and Flux must keep it.
const KEEP: [&str; 3] = [
    "helm.sh/resource-policy: keep",
    "argocd.argoproj.io/sync-options: Prune=false,Delete=false",
    "kustomize.toolkit.fluxcd.io/prune: disabled",
];

impl Variable {
    pub(super) fn marked(name: &str, value: &str) -> Self {
        Variable { entry: json!({"name": name, "value": value}), is_marked: true, is_in_values: false }
    }

    /// One that a pod that registers itself needs too.
    pub(super) fn own(name: &str, value: &str) -> Self {
        Variable { is_marked: false, is_in_values: true, ..Variable::marked(name, value) }
    }
}

impl Workload {
    /// The workload of a JVM with both frameworks.
    pub(super) fn joined(mut self, second: Workload) -> Workload {
        // That is Spring Cloud. Its probe also notices a JVM that hangs, and the gate waits for Dubbo's registration.
        if second.drain_seconds > self.drain_seconds {
            self.drain_seconds = second.drain_seconds;
            self.hook = second.hook;
            self.probe = second.probe;
            self.strategy = second.strategy;
        }
        self.pod_annotations.extend(second.pod_annotations);
        self.variables.extend(second.variables);
        Workload { second_service: Some(second.service), ..self }
    }

    /// The Services, and the Deployment or the Rollout `name`.
    pub(super) fn objects(&self, name: &str, options: &ManifestOptions) -> String {
        let mut lines = Vec::new();
        let source = self.strategy.map(|_| SourceName { kind: SourceKind::Rollout, name: name.to_owned() });
        let source = source.or_else(|| options.kept_split.clone());
        for service in std::iter::once(&self.service).chain(&self.second_service) {
            lines.extend(head("v1", "Service", &service.name, options));
            lines.extend(service.lines(&self.service.name, source.as_ref()));
            lines.push("---".to_owned());
        }
        if self.strategy == Some(Strategy::BlueGreen) {
            lines.extend(head("v1", "Service", &active_service(name), options));
            lines.extend([
                format!("spec: {{clusterIP: None, selector: {{app: {}}}}}", text(name)),
                "---".to_owned(),
            ]);
        }
        lines.extend(match self.strategy {
            Some(_) => head("argoproj.io/v1alpha1", "Rollout", name, options),
            None => head("apps/v1", "Deployment", name, options),
        });
        lines.extend(["spec:".to_owned(), format!("  minReadySeconds: {}", self.drain_seconds)]);
        lines.extend(
            self.strategy.iter().flat_map(|strategy| strategy.lines(name)).map(|line| format!("  {line}")),
        );
        lines.extend([
            "  selector:".to_owned(),
            format!("    matchLabels: {{app: {}}}", text(name)),
            "  template:".to_owned(),
        ]);
        lines.extend(self.template(name, options).iter().map(|line| format!("    {line}")));
        lines.join("\n") + "\n"
    }

    /// `None` if the chart cannot render it.
    pub(super) fn values(&self, options: &ManifestOptions) -> Option<String> {
        if self.host_ports.len() > 1
            || self.second_service.is_some()
            || self.strategy.is_some()
            || options.kept_split.is_some()
        {
            return None;
        }
        let mut zoobridge = self.chart_values.clone();
        zoobridge["enabled"] = true.into();
        if !self.service.further_annotations.is_empty() {
            zoobridge["serviceAnnotations"] = prefixed(&self.service.further_annotations);
        }
        let variables = self.variables.iter().filter(|variable| variable.is_in_values);
        let variables = Vec::from_iter(variables.map(|variable| &variable.entry));
        let image = options.image.as_deref().unwrap_or(IMAGE);
        let own = json!({"image": image, "readinessProbe": self.probe, "env": variables, "enableServiceLinks": false});
        let own = document(&own);
        let zoobridge = document(&json!({"zoobridge": zoobridge}));
        Some(format!("{own}{zoobridge}  {}\n", self.service.traffic("")))
    }

    fn template(&self, name: &str, options: &ManifestOptions) -> Vec<String> {
        let mut lines = vec![
            "metadata:".to_owned(),
            "  labels:".to_owned(),
            format!("    app: {}", text(name)),
            format!("    {SERVICE_LABEL}: {}{MARK}", text(&self.service.name)),
            "  annotations:".to_owned(),
        ];
        lines.extend(
            self.pod_annotations.iter().map(|(name, value)| format!("    {}{MARK}", annotation(name, value))),
        );
        lines.extend([
            format!("    {}{MARK}", annotation(STRICT, "true")),
            "spec:".to_owned(),
            format!("  readinessGates: [{{conditionType: {GATE}}}]{MARK}"),
            format!("  terminationGracePeriodSeconds: {}{MARK}", GRACE_SECONDS + self.drain_seconds),
            // A Service named `dubbo-provider` would set `DUBBO_PROVIDER_PORT`, which Dubbo reads as a property.
            "  enableServiceLinks: false".to_owned(),
            "  containers:".to_owned(),
            format!("    - name: {}", text(name)),
        ]);
        lines.extend(self.container(options).iter().map(|line| format!("      {line}")));
        lines
    }

    fn container(&self, options: &ManifestOptions) -> Vec<String> {
        let mut lines = vec![format!("image: {}", text(options.image.as_deref().unwrap_or(IMAGE)))];
        if !self.host_ports.is_empty() {
            let ports = self.host_ports.iter().map(|port| json!({"containerPort": port, "hostPort": port}));
            lines.push(format!("ports: {}", flow(&ports.collect())));
        }
        lines.push(format!("readinessProbe: {}", flow(&self.probe)));
        lines.push(format!("lifecycle: {{preStop: {}}}{MARK}", flow(&self.hook)));
        lines.push("env:".to_owned());
        // The chart appends its variables to `env`. Another order would restart the pods of a team that changes to it.
        let (of_values, of_chart): (Vec<_>, Vec<_>) =
            self.variables.iter().partition(|variable| variable.is_in_values);
        for Variable { entry, is_marked, .. } in of_values.into_iter().chain(of_chart) {
            lines.push(format!("  - {}{}", flow(entry), if *is_marked { MARK } else { "" }));
        }
        lines
    }
}

impl Service {
    /// What follows its name. It selects the pods with this value of the label, and follows the weights of the `source`.
    fn lines(&self, label: &str, source: Option<&SourceName>) -> Vec<String> {
        let mut lines = vec!["  annotations:".to_owned()];
        let annotations = self.annotations.iter().chain(&self.further_annotations);
        lines.extend(annotations.map(|(name, value)| format!("    {}", annotation(name, value))));
        lines.extend(
            source.map(|source| format!("    {}", annotation(split::ANNOTATION, &source.to_string()))),
        );
        if source.is_none() || self.share.is_some() {
            lines.push(format!("    {}", self.traffic(ANNOTATION_PREFIX)));
        }
        lines.extend(KEEP.map(|line| format!("    {line}")));
        lines.extend(["spec:", "  clusterIP: None", "  ipFamilyPolicy: PreferDualStack"].map(str::to_owned));
        lines.push(format!("  selector: {{{SERVICE_LABEL}: {}}}", text(label)));
        let ports = match &self.ports[..] {
            [] => return lines,
            [(_, port)] => json!([{"port": port}]),
            several => several.iter().map(|(name, port)| json!({"name": name, "port": port})).collect(),
        };
        lines.push(format!("  ports: {}", flow(&ports)));
        lines
    }

    /// The line with the share. The first one is a comment if the new pods may replace the other providers in a rolling
    /// update, because the last old pod would then get all calls.
    fn traffic(&self, prefix: &str) -> String {
        let comment = if self.share.is_some() { "" } else { "# " };
        format!("{comment}{prefix}traffic: \"{}%\"", self.share.unwrap_or(0))
    }
}

pub(super) fn service_name(workload: &str) -> String {
    format!("{workload}-zk")
}

fn annotation(name: &str, value: &str) -> String {
    format!("{ANNOTATION_PREFIX}{name}: {}", text(value))
}

fn head(version: &str, kind: &str, name: &str, options: &ManifestOptions) -> Vec<String> {
    let mut lines = vec![
        format!("apiVersion: {version}"),
        format!("kind: {kind}"),
        "metadata:".to_owned(),
        format!("  name: {}", text(name)),
    ];
    lines.extend(options.namespace.iter().map(|namespace| format!("  namespace: {}", text(namespace))));
    lines
}
