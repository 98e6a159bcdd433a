//! Measures a bridge that publishes the same Dubbo providers from each source of exports.

use std::collections::BTreeMap;
use std::time::Instant;

use k8s_openapi::api::core::v1::{Pod, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::PostParams;
use kube::{Api, Client};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{from_value, json};
use zk_client::Session;
use zk_wire::codes::CreateMode;

use super::bridge::descendants;
use super::population::{PORT, address, name};
use super::registrations::{CREATES, create};
use super::stage::{READY, Setting, Stage};

/// The command line of `bench exports`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// How many applications to create.
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    applications: u32,
    /// How many Dubbo interfaces each application provides.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..=100))]
    interfaces: u32,
    /// How many pods each application has.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=20))]
    pods: u32,
    #[command(flatten)]
    setting: Setting,
}

/// The parameters of each interface.
const PARAMETERS: &str = "methods=create,get,list,update&release=2.7.23&revision=1.0.0&timeout=3000";
/// A session with more registrations could not be closed in one transaction.
const PER_SESSION: usize = 2_000;

/// Runs the benchmark and prints the figures.
pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    let mut figures = BTreeMap::new();
    for source in ["service", "pod", "registration"] {
        let stage = args.setting.stage().await?;
        let client = stage.client().await?;
        for application in 0..args.applications {
            args.create(&client, application, source).await?;
        }
        let _providers = if source == "registration" { args.register(&stage).await? } else { Vec::new() };
        // Each source is named, so that `--binary` can be a program with other defaults.
        let keys = match source {
            "pod" => "readinessGates: false\npodAnnotations: true",
            "registration" => "readinessGates: false\npodAnnotations: false\npaths: {staging: /staging}",
            _ => "readinessGates: false\npodAnnotations: false",
        };
        stage.configure(&format!(
            "{keys}\nsessions: {{limit: 500}}\nrules: [{{formats: [dubbo], names: ['*']}}]"
        ))?;
        let (session, _events) = stage.session().await?;
        let began = Instant::now();
        let bridge = stage.bridge()?;
        // Each interface has two directories.
        let znodes = (args.applications * args.interfaces * (2 + args.pods)) as usize;
        bridge.until_ready(stage.port, READY).await?;
        bridge
            .until(READY, async || descendants(&session, "/dubbo").await.is_ok_and(|count| count == znodes))
            .await?;
        figures.insert(format!("{source}_s"), began.elapsed().as_secs_f64());
        figures.insert(format!("{source}_cpu_s"), bridge.cpu()?.as_secs_f64());
        figures.insert(format!("{source}_rss_mb"), bridge.peak_bytes()? as f64 / 1e6);
        bridge.stop().await?;
    }
    args.setting.print(&figures)
}

impl Args {
    fn interfaces(&self, application: u32) -> impl Iterator<Item = String> {
        (0..self.interfaces).map(move |number| format!("com.acme.app{application}.api.Service{number}"))
    }

    fn addresses(&self, application: u32) -> impl Iterator<Item = String> {
        (application * self.pods..(application + 1) * self.pods).map(|pod| address(10, pod))
    }

    /// Creates the Service, the pods and the slice of an application.
    async fn create(&self, client: &Client, application: u32, source: &str) -> anyhow::Result<()> {
        let name = name(application as usize);
        let post = PostParams::default();
        let entries: Vec<_> =
            self.interfaces(application).map(|interface| format!("{interface}:1.0.0?{PARAMETERS}")).collect();
        let listed = |here: &str| {
            if here == source { json!({"zoobridge.io/dubbo": entries.join("\n")}) } else { json!({}) }
        };
        let mut annotations = listed("service");
        annotations["zoobridge.io/exports"] = source.into();
        let spec = json!({"selector": {"app": name}, "ports": [{"port": PORT}]});
        let service = json!({"metadata": {"name": name, "annotations": annotations}, "spec": spec});
        Api::<Service>::default_namespaced(client.clone()).create(&post, &from_value(service)?).await?;
        let mut endpoints = Vec::new();
        for (number, address) in self.addresses(application).enumerate() {
            let metadata = json!({"name": format!("{name}-{number}"), "annotations": listed("pod")});
            let pod =
                json!({"metadata": metadata, "spec": {"containers": [{"name": "main", "image": "main"}]}});
            let pod = Api::<Pod>::default_namespaced(client.clone()).create(&post, &from_value(pod)?).await?;
            endpoints
                .push(json!({"addresses": [address], "targetRef": {"kind": "Pod", "uid": pod.metadata.uid}}));
        }
        let manager = "endpointslice-controller.k8s.io";
        let labels =
            json!({"kubernetes.io/service-name": name, "endpointslice.kubernetes.io/managed-by": manager});
        let slice = json!({
            "metadata": {"name": name, "labels": labels},
            "addressType": "IPv4", "ports": [{"port": PORT}], "endpoints": endpoints,
        });
        Api::<EndpointSlice>::default_namespaced(client.clone()).create(&post, &from_value(slice)?).await?;
        Ok(())
    }

    /// Registers all pods below the staging root. Returns their sessions.
    async fn register(&self, stage: &Stage) -> anyhow::Result<Vec<Session>> {
        let directory = |path: &str| create(path.to_owned(), String::new(), CreateMode::Persistent);
        let mut znodes = vec![directory("/staging"), directory("/staging/dubbo")];
        for application in 0..self.applications {
            let name = name(application as usize);
            for interface in self.interfaces(application) {
                let providers = format!("/staging/dubbo/{interface}/providers");
                znodes.extend([directory(&format!("/staging/dubbo/{interface}")), directory(&providers)]);
                for (pid, address) in self.addresses(application).enumerate() {
                    let url = format!(
                        "dubbo://{address}:{PORT}/{interface}?application={name}&interface={interface}&{PARAMETERS}&\
                         pid={pid}&side=provider&version=1.0.0"
                    );
                    let path = format!("{providers}/{}", utf8_percent_encode(&url, NON_ALPHANUMERIC));
                    znodes.push(create(path, address, CreateMode::Ephemeral));
                }
            }
        }
        let mut sessions = Vec::new();
        for of_session in znodes.chunks(PER_SESSION) {
            let (session, mut events) = stage.session().await?;
            tokio::spawn(async move { while events.recv().await.is_some() {} });
            for some in of_session.chunks(CREATES) {
                session.multi(some.to_vec()).await?;
            }
            sessions.push(session);
        }
        Ok(sessions)
    }
}
