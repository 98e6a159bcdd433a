"""What the chart's values render, without a cluster."""

import json
import os
import shutil

import pytest
import yaml

from e2e.chart import CHART, PREVIOUS_COMMIT, RELEASE, chart_at, files, helm, pod_template, rendered, try_helm
from e2e.workloads import NAMESPACE
from framework.process import attempt, run
from framework.programs import ROOT, kubernetes_program

PLAIN = {"image": "zoobridge:0.8.0"}
MONITORED = {key: {"enabled": True} for key in ("podMonitor", "alerts", "dashboards")}
ALL_OBJECTS = {**PLAIN, **MONITORED, "admission": True, "server": {"observers": {"enabled": True}}}
EXTERNAL = {"cluster": "shop", "zookeeper": {"connect": "zookeeper:2181"}}

INVALID_VALUES = [
    ({"image": ""}, "image: name"),
    ({"image": {"tag": "1"}}, "image: name"),
    ({"imagee": "x"}, "imagee"),
    ({"server": {"storage": "much"}}, "/server/storage"),
    ({"podSpec": {"volumes": []}}, "volumes"),
    ({"config": {"rules": [{"formats": ["curatorr"]}]}}, "/config/rules/0/formats/0"),
    ({"config": {"paths": {"own": "zoobridge"}}}, "/config/paths/own"),
    ({"config": {"sessions": {"namespace": "other"}}}, "config.sessions.namespace"),
    ({"config": {"leaderElection": {"enabled": False}}}, "config.leaderElection.enabled"),
    ({"server": {"members": 1, "observers": {"enabled": True}}}, "server.observers.enabled"),
    ({"server": {"enabled": False}}, "config.zookeeper.connect"),
    ({"server": {"enabled": False}, "config": {"zookeeper": {"connect": "zk:2181"}}}, "config.cluster"),
    ({"server": {"members": 5, "replicas": 3}}, "server.replicas: it must"),
    ({"server": {"members": 1, "replicas": 3}}, "server.replicas: remove"),
    ({"server": {"config": {"tickTime": "1\nskipACL=yes"}}}, "/server/config/tickTime"),
    ({"server": {"tls": {"secretName": "tls", "clientAuth": "need"}}}, "server.tls.bridgeSecretName: name"),
    ({"fullnameOverride": "zookeeper"}, "server.fullnameOverride"),
    ({"server": {"image": {"tag": "1"}}}, "server.image.tag: it has no effect"),
    ({"server": {"tls": {"only": True}}}, "server.tls.only: it has no effect"),
    ({"server": {"quorumTls": {"mode": "send"}}}, "server.quorumTls.mode: it has no effect"),
    ({"server": {"logStorageClass": "fast"}}, "server.logStorageClass: it has no effect"),
    ({"server": {"service": {"loadBalancerClass": "a"}}}, "server.service.loadBalancerClass: it has no effect"),
    ({"passwords": {"enabled": False, "members": "send"}}, "passwords.members: it has no effect"),
    ({"server": {"service": {"type": "LoadBalancer"}}}, "server.service.loadBalancerSourceRanges: name"),
    ({"server": {"logStorage": "1Gi"}, "config": {"cluster": "a", "zookeeper": {"connect": "zk"}}}, "connect names other servers"),
    ({"server": {"clients": [{}]}, "networkPolicy": {"enabled": False}}, "server.clients: it has no effect"),
    ({"server": {"enabled": False, "tls": {"secretName": "a"}}, "config": EXTERNAL}, "server.tls.secretName: it has no effect"),
    ({"server": {"enabled": False}, "backup": {"enabled": True}, "config": EXTERNAL}, "backup.enabled: it has no effect"),
    ({"backup": {"schedule": "0 3 * * *"}}, "backup.schedule: it has no effect"),
    ({"server": {"service": {"nodePort": 32181}}}, "server.service.nodePort: it has no effect"),
    ({"podMonitor": {"interval": "30s"}}, "podMonitor.interval: it has no effect"),
    ({"backup": {"keep": 7}}, "backup.keep: it has no effect"),
    ({"alerts": {"runbookUrl": "https://wiki.example"}}, "alerts.runbookUrl: it has no effect"),
]


def find(documents, kind, name):
    [found] = [one for one in documents if (one["kind"], one["metadata"]["name"]) == (kind, name)]
    return found


def pods(documents):
    """The pod templates, by their label `app`."""
    return {template["metadata"]["labels"]["app"]: template for template in map(pod_template, documents) if template}


def container(template):
    return template["spec"]["containers"][0]


def bridge_config(documents, name="zoobridge"):
    return yaml.safe_load(files(pods(documents)[name])["zoobridge.yaml"])


@pytest.mark.parametrize(("values", "message"), INVALID_VALUES, ids=[message for _, message in INVALID_VALUES])
def test_invalid_value_is_refused_by_name(values, message):
    done = try_helm("template", RELEASE, CHART, values={**PLAIN, **values})
    assert done.returncode != 0 and message in done.stderr


def test_rendering_is_repeatable_and_every_object_has_namespace_and_labels():
    documents = rendered({**ALL_OBJECTS, "commonLabels": {"team": "a"}, "commonAnnotations": {"owner": "b"}})
    assert documents == rendered({**ALL_OBJECTS, "commonLabels": {"team": "a"}, "commonAnnotations": {"owner": "b"}})
    readers = {path.name for path in (CHART / "templates").iterdir() if "lookup " in path.read_text()}
    assert readers == {"_installed.tpl", "_upgrade.tpl"}
    for one in documents:
        metadata = one["metadata"]
        assert one["kind"] != "Secret"
        assert metadata.get("namespace") == (None if one["kind"].startswith(("Cluster", "Validating")) else NAMESPACE), metadata
        assert metadata["annotations"]["owner"] == "b"
        for labels in (part["metadata"]["labels"] for part in (one, pod_template(one)) if part):
            assert (labels["app.kubernetes.io/instance"], labels["team"]) == (RELEASE, "a")


def test_values_of_the_previous_release_suffice_and_immutable_fields_stay(tmp_path):
    """With --reuse-values, Helm uses the defaults of the old chart."""
    old = chart_at(PREVIOUS_COMMIT, tmp_path)
    reused = shutil.copytree(CHART, tmp_path / "reused")
    shutil.copy(old / "values.yaml", reused)
    values = {
        **PLAIN,
        **MONITORED,
        "server": {"observers": {"enabled": True}},
        "global": {"storageClass": "a", "imageRegistry": "b", "imagePullSecrets": ["c"]},
    }
    new = rendered(values)
    assert rendered(values | {"keeper": {"enabled": True}, "passwords": {"enabled": True}}, reused) == new
    assert find(rendered({**values, "config": {"bindByLabel": True}}, reused), "ValidatingAdmissionPolicy", "zoobridge-configmaps")
    for before in rendered(values, old):
        if before["kind"] in ("Deployment", "StatefulSet"):
            after = find(new, before["kind"], before["metadata"]["name"])
            assert container(pod_template(after))["image"] == PLAIN["image"]
            for claim in before["spec"].get("volumeClaimTemplates", []):
                claim.update(apiVersion="v1", kind="PersistentVolumeClaim")  # As the API server does.
            for key in ("selector", "serviceName", "podManagementPolicy", "volumeClaimTemplates"):
                assert after["spec"].get(key) == before["spec"].get(key)


def test_server_config_reaches_zoo_cfg_as_written():
    config = {"4lw.commands.whitelist": "*", "maxClientCnxns": "300", "skipACL": "yes", "clientPortAddress": "::"}
    config |= {"ssl.ciphersuites": ", ".join(["TLS_AES_128_GCM_SHA256"] * 9), "jute.maxbuffer": 4194304, "tickTime": 0}
    lines = files(pods(rendered({**PLAIN, "server": {"config": config}}))["zookeeper"])["zoo.cfg"].splitlines()
    assert sorted(line for line in lines if line.split("=")[0] in config) == sorted(f"{k}={v}" for k, v in config.items())


def test_bridge_and_servers_have_separate_pod_settings():
    def settings(name):
        return {
            "podLabels": {"who": name, "app": "ignored"},
            "podAnnotations": {"who": name},
            "podSecurityContext": {"runAsUser": len(name), "runAsGroup": 0},
            "securityContext": {"readOnlyRootFilesystem": False},
            "extraEnv": [{"name": "WHO", "value": name}],
            "extraVolumes": [{"name": name, "emptyDir": {}}],
            "extraVolumeMounts": [{"name": name, "mountPath": "/extra"}],
            "nodeSelector": {name: "yes"},
            "affinity": {"nodeAffinity": {"who": name}},
            "topologySpreadConstraints": [{"topologyKey": name, "labelSelector": {"matchLabels": {"who": name}}}],
        }

    shared = {"nodeSelector": {"all": "yes"}, "priorityClassName": "high"}
    found = pods(rendered({**PLAIN, **settings("bridge"), "server": settings("servers"), "podSpec": shared}))
    for app, name in [("zoobridge", "bridge"), ("zookeeper", "servers")]:
        metadata, spec, wanted = found[app]["metadata"], found[app]["spec"], settings(name)
        assert metadata["labels"]["who"] == metadata["annotations"]["who"] == name
        assert spec["securityContext"].items() >= {**wanted["podSecurityContext"], "runAsNonRoot": True}.items()
        assert (
            container(found[app])["securityContext"].items()
            >= {**wanted["securityContext"], "allowPrivilegeEscalation": False}.items()
        )
        assert container(found[app])["env"][-1:] == wanted["extraEnv"]
        assert container(found[app])["volumeMounts"][-1:] == wanted["extraVolumeMounts"]
        assert spec["volumes"][-1:] == wanted["extraVolumes"]
        assert all(spec[key] == wanted[key] for key in ("nodeSelector", "affinity", "topologySpreadConstraints"))
        assert spec["priorityClassName"] == "high"
    assert "affinity" not in found["zoobridge-check"]["spec"]


def test_usual_values():
    names = {"hostAliases": [{"ip": "192.0.2.1", "hostnames": ["zk1"]}], "dnsConfig": {"searches": ["example"]}}
    sidecar = {"name": "sidecar", "image": "sidecar"}
    values = {**ALL_OBJECTS, **names, "replicaCount": 3, "imagePullSecrets": [{"name": "pull"}], "extraContainers": [sidecar]}
    values |= {"serviceAccount": {"name": "own", "annotations": {"a": "b"}}, "podMonitor": {"enabled": True, "interval": "30s"}}
    values |= {"server": {"service": {"type": "NodePort", "nodePort": 32181}}, "config": {"bindByLabel": True}}
    documents = rendered(values)
    specs = {app: template["spec"] for app, template in pods(documents).items()}
    assert find(documents, "Deployment", "zoobridge")["spec"]["replicas"] == 3
    assert all(spec["imagePullSecrets"] == [{"name": "pull"}] for spec in specs.values())
    assert [app for app, spec in specs.items() if sidecar in spec["containers"]] == ["zoobridge"]
    assert all(specs[app].items() >= names.items() for app in ("zoobridge", "zoobridge-test", "zoobridge-uninstall"))
    assert find(documents, "ServiceAccount", "own")["metadata"]["annotations"] == {"a": "b"}
    accounts = {subject["name"] for one in documents for subject in one.get("subjects", [])}
    assert accounts == {spec.get("serviceAccountName") for spec in specs.values()} - {None} == {"own", "zoobridge-operator"}
    assert find(documents, "Service", "zookeeper")["spec"]["ports"][0]["nodePort"] == 32181
    assert {one["interval"] for one in find(documents, "PodMonitor", "zoobridge")["spec"]["podMetricsEndpoints"]} == {"30s"}

    documents = rendered({**values, "rbac": {"create": False}, "serviceAccount": {"create": False, "name": "own"}})
    assert not [one for one in documents if "Role" in one["kind"] or one["metadata"]["name"] == "own"]


def test_namespace_override_equals_a_release_in_that_namespace():
    values = {
        **ALL_OBJECTS,
        "keeper": {"enabled": True},
        "backup": {"enabled": True, "claim": "b"},
        "config": {"bindByLabel": True},
    }
    values["server"] = {**values["server"], "tls": {"secretName": "tls"}}
    moved = rendered({**values, "namespaceOverride": "other"})
    del find(moved, "ClusterRole", "zoobridge")["metadata"]["annotations"]
    assert moved == [one for one in yaml.safe_load_all(helm("template", RELEASE, CHART, values=values, namespace="other")) if one]


def test_extra_objects_history_limit_and_disruption_budgets():
    extra = [{"kind": "ConfigMap", "metadata": {"name": "{{ .Release.Name }}-map"}}, "kind: ConfigMap\nmetadata: {name: text}"]
    values = {"extraObjects": extra, "revisionHistoryLimit": 0, "podDisruptionBudget": {"enabled": False}}
    documents = rendered({**ALL_OBJECTS, "keeper": {"enabled": True}, **values})
    assert find(documents, "ConfigMap", "zoobridge-map") and find(documents, "ConfigMap", "text")
    assert [one["spec"]["revisionHistoryLimit"] for one in documents if one["kind"] in ("Deployment", "StatefulSet")] == [0] * 4
    assert "PodDisruptionBudget" not in {one["kind"] for one in documents}


def test_packaged_chart_names_its_image_unless_the_values_do(tmp_path):
    image = f"r.example:5000/team/zoobridge:1@sha256:{'0' * 64}"
    path = f"{os.path.dirname(kubernetes_program('helm'))}:{os.environ['PATH']}"
    chart = run(ROOT / "deploy/package-chart", image, tmp_path, env={**os.environ, "PATH": path}).strip()
    for values, expected in [
        ({}, image),
        ({"image": "own:2"}, "own:2"),
        ({"image": {"repository": "own", "tag": "2"}}, "own:2"),
        ({"image": {"tag": "2"}}, "r.example:5000/team/zoobridge:2"),
        ({"global": {"imageRegistry": "mirror.example"}}, "mirror.example/team/zoobridge:1"),
    ]:
        assert {container(template)["image"] for template in pods(rendered(values, chart)).values()} == {expected}


def test_rendered_manifests_warn_about_ignored_global_values():
    assert "`global` are ignored" in helm("template", RELEASE, CHART, values={**PLAIN, "global": {"storageClass": "fast"}})


def test_default_spreading_adds_to_the_affinity_and_yields_to_constraints() -> None:
    preferred = "preferredDuringSchedulingIgnoredDuringExecution"
    affinity = {"nodeAffinity": {"who": "user"}, "podAntiAffinity": {preferred: [{"weight": 1}]}}
    found = pods(rendered({**PLAIN, "podSpec": {"affinity": affinity}, "topologySpreadConstraints": [{"maxSkew": 2}]}))
    assert found["zoobridge"]["spec"]["affinity"] == affinity
    merged = found["zookeeper"]["spec"]["affinity"]
    assert merged["podAntiAffinity"][preferred].pop()["podAffinityTerm"]["topologyKey"] == "topology.kubernetes.io/zone"
    assert merged == affinity


def test_pauses_between_members_fit_into_the_default_timeout_of_helm() -> None:
    for server, seconds in [
        ({"members": 1}, 30),
        ({}, 30),
        ({"members": 5}, 15),
        ({"replicas": 7}, 10),
        ({"minReadySeconds": 0}, 0),
    ]:
        [members] = [one for one in rendered({**PLAIN, "server": server}) if one["kind"] == "StatefulSet"]
        assert members["spec"]["minReadySeconds"] == seconds


def test_spread_constraint_without_a_selector_counts_the_pods_of_its_workload() -> None:
    found = pods(rendered({**PLAIN, "server": {"topologySpreadConstraints": [{"maxSkew": 1}], "observers": {"enabled": True}}}))
    for app in ("zookeeper", "zookeeper-observer"):
        assert found[app]["spec"]["topologySpreadConstraints"] == [{"maxSkew": 1, "labelSelector": {"matchLabels": {"app": app}}}]


def test_mounting_a_servers_volume_keeps_the_modes_of_its_files() -> None:
    found = pods(rendered({**PLAIN, "backup": {"enabled": True, "claim": "backups"}}))
    for app in ("zookeeper", "zoobridge-backup", "zoobridge-maintenance"):
        assert found[app]["spec"]["securityContext"]["fsGroupChangePolicy"] == "OnRootMismatch"


def test_user_ids_can_be_left_to_the_platform():
    for template in pods(rendered({**ALL_OBJECTS, "omitUserIds": True})).values():
        template["spec"]["securityContext"].pop("fsGroupChangePolicy", None)
        assert template["spec"]["securityContext"] == {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}}


def test_images_storage_and_service():
    digest = "sha256:" + "0" * 64
    retention = {"whenDeleted": "Delete"}
    service = {"type": "LoadBalancer", "loadBalancerSourceRanges": ["192.0.2.0/24"], "externalTrafficPolicy": "Cluster"}
    server = {"image": {"tag": "2"}, "storageClass": "ssd", "logStorage": "1Gi", "logStorageClass": "-"}
    server |= {"persistentVolumeClaimRetentionPolicy": retention, "service": {**service, "annotations": {"a": "b"}}}
    server |= {"tls": {"secretName": "tls", "only": True}}
    documents = rendered({"image": {"registry": "r.example", "repository": "z", "tag": "1", "digest": digest}, "server": server})
    assert container(pods(documents)["zoobridge"])["image"] == f"r.example/z:1@{digest}"
    assert container(pods(documents)["zookeeper"])["image"] == "r.example/z:2"
    members = find(documents, "StatefulSet", "zookeeper")["spec"]
    assert [claim["spec"]["storageClassName"] for claim in members["volumeClaimTemplates"]] == ["ssd", ""]
    assert members["persistentVolumeClaimRetentionPolicy"] == retention
    assert "dataLogDir=/datalog\n" in files(members["template"])["zoo.cfg"]
    found = find(documents, "Service", "zookeeper")
    assert found["spec"].items() >= service.items() and found["metadata"]["annotations"] == {"a": "b"}
    assert [port["port"] for port in found["spec"]["ports"]] == [2281]
    public = [rule for rule in find(documents, "NetworkPolicy", "zookeeper")["spec"]["ingress"] if "from" not in rule]
    assert public == [{"ports": [{"port": "client-tls"}, {"port": "metrics"}]}]


@pytest.mark.parametrize(
    ("shared", "own", "classes"),
    [
        ({"storageClass": "all"}, {"storageClass": "ssd", "logStorageClass": "nvme"}, ["all", "all"]),
        ({"defaultStorageClass": "usual"}, {"logStorageClass": "nvme"}, ["usual", "nvme"]),
    ],
    ids=["override", "default"],
)
def test_global_storage_class(shared: dict, own: dict, classes: list[str]) -> None:
    documents = rendered({"image": {"repository": "z"}, "global": shared, "server": {"logStorage": "1Gi", **own}})
    claims = find(documents, "StatefulSet", "zookeeper")["spec"]["volumeClaimTemplates"]
    assert [claim["spec"]["storageClassName"] for claim in claims] == classes


def test_global_pull_secrets_reach_every_pod() -> None:
    values = {**ALL_OBJECTS, "image": {"repository": "z"}, "podSpec": {"imagePullSecrets": [{"name": "a"}]}}
    values |= {"backup": {"enabled": True, "claim": "b"}, "global": {"imagePullSecrets": ["a", "b", {"name": "c"}]}}
    for template in pods(rendered(values)).values():
        assert template["spec"]["imagePullSecrets"] == [{"name": name} for name in "abc"]


def test_subchart_with_other_names_shares_nothing_with_a_default_release(tmp_path):
    shutil.copytree(CHART, tmp_path / "charts/zoobridge")
    dependency = {"name": "zoobridge", "version": "*", "condition": "zoobridge.enabled"}
    (tmp_path / "Chart.yaml").write_text(
        json.dumps({"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]})
    )
    values = {
        **ALL_OBJECTS,
        "admission": False,
        "enabled": True,
        "image": {"repository": "z", "tag": "1"},
        "fullnameOverride": "second",
        "config": {"bindByLabel": True},
    }
    values["server"] = {**values["server"], "fullnameOverride": "other"}
    text = helm("template", "shop", tmp_path, values={"zoobridge": values, "global": {"imageRegistry": "mirror.example"}})
    documents = [one for one in yaml.safe_load_all(text) if one]
    assert not [one["metadata"]["name"] for one in documents if one["metadata"]["name"].startswith("zoo")]
    assert {container(template)["image"] for template in pods(documents).values()} == {"mirror.example/z:1"}
    config = bridge_config(documents, "second")
    assert (config["zookeeper"]["connect"], config["leaderElection"]["lease"]) == ("other:2181", "second")
    granted = [name for rule in find(documents, "Role", "second")["rules"] for name in rule.get("resourceNames", [])]
    assert granted == [config["sessions"]["secret"], "second"]
    policy = find(documents, "ValidatingAdmissionPolicy", "shop-configmaps")["spec"]
    assert policy["matchConditions"][0]["expression"].endswith(f":{NAMESPACE}:second'")
    assert "zookeeper-" not in json.dumps(pods(documents))


@pytest.mark.parametrize(
    ("connect", "further", "has_servers"),
    [
        ("zk:2181", "old", False),
        ("zookeeper.example:2181,zookeeper.kafka.svc:2181/zookeeper", "old", False),
        ("zookeeper.zoobridge.svc.cluster.local:2181/root", "old", True),
        ("zk:2181, zookeeper-1.zookeeper-headless:2181", "old", True),
        ("zk:2181", "zookeeper", True),
    ],
)
def test_servers_are_installed_only_if_the_bridge_uses_them(connect, further, has_servers):
    ensembles = [{"name": "further", "zookeeper": {"connect": further}}]
    documents = rendered({**PLAIN, "config": {"cluster": "a", "zookeeper": {"connect": connect}, "ensembles": ensembles}})
    assert ("zookeeper" in pods(documents)) == has_servers


def test_notes_send_no_consumer_to_servers_that_the_bridge_does_not_use():
    def notes(**values):
        return helm("install", RELEASE, CHART, "--dry-run=client", values=PLAIN | values).split("\nNOTES:\n")[1]

    assert "Consumers find" in notes() and "WARNING" not in notes()
    assert "Consumers find" not in notes(server={"enabled": True}, config={"zookeeper": {"connect": "zk"}})
    assert notes(keeper={"enabled": False}, passwords={"enabled": False}).count("WARNING") == 2


def test_each_ensemble_gets_the_password_unless_it_declines():
    ensembles = [
        {"name": name, "zookeeper": {"connect": name, **more}}
        for name, more in {"a": {}, "b": {"digestFile": "/own"}, "c": {"digestFile": None}}.items()
    ]
    found = bridge_config(rendered({**PLAIN, "config": {"ensembles": ensembles}}))["ensembles"]
    assert [one["zookeeper"]["digestFile"] for one in found] == ["/etc/secrets/passwords/digest", "/own", None]


def test_load_balancer_shows_the_addresses_of_clients():
    documents = rendered({**PLAIN, "server": {"service": {"type": "LoadBalancer", "annotations": {"internal": "true"}}}})
    assert find(documents, "Service", "zookeeper")["spec"]["externalTrafficPolicy"] == "Local"


def test_selectors_leave_out_labels_that_pods_lack():
    def selector(**values):
        return set(find(rendered(PLAIN | values), "Service", "zookeeper")["spec"]["selector"])

    assert selector(server={"podLabels": {"app.kubernetes.io/name": "other"}}) == {"app", "app.kubernetes.io/instance"}
    assert selector(strictSelectors=False) == {"app"}


def test_own_ensemble_may_have_the_usual_name():
    documents = rendered({**PLAIN, "server": {"enabled": False}, "config": EXTERNAL})
    assert bridge_config(documents)["zookeeper"] == {"connect": "zookeeper:2181", "digestFile": "/etc/secrets/passwords/digest"}


@pytest.mark.parametrize("reload", [False, True])
def test_changed_rules_replace_pods_unless_they_are_reloaded(reload):
    before, after = (
        rendered({**PLAIN, "reloadRules": reload, "config": {"rules": [{"formats": [one]}]}}) for one in ("curator", "dubbo")
    )
    assert (pods(before)["zoobridge"] == pods(after)["zoobridge"]) == reload
    text = find(after, "ConfigMap", "zoobridge-config")["data"] if reload else files(pods(after)["zoobridge"])
    assert "dubbo" in text["zoobridge.yaml"]


@pytest.mark.long(name="chart")
@pytest.mark.parametrize("reload", [False, True])
def test_changed_bindings_replace_pods_unless_they_are_reloaded(reload):
    binding = {"name": "orders", "namespace": "shop", "configMap": "orders", "path": "/orders", "direction": "both"}
    before, after = (rendered({**PLAIN, "reloadRules": reload, "config": config}) for config in ({}, {"bindings": [binding]}))
    assert (pods(before)["zoobridge"] == pods(after)["zoobridge"]) == reload


@pytest.mark.long(name="chart")
def test_bind_by_label_on_old_kubernetes_needs_the_policy_switched_off():
    template, values = ("template", RELEASE, CHART, "--kube-version=v1.29.9-gke.1"), {**PLAIN, "config": {"bindByLabel": True}}
    assert "configMapPolicy: it needs Kubernetes 1.30" in try_helm(*template, values=values).stderr
    assert "ValidatingAdmissionPolicy" not in helm(*template, values={**values, "configMapPolicy": False})


@pytest.mark.parametrize(("version", "has_fields"), [("v1.23.0", False), ("v1.26.9-eks.1", False), ("v1.27.0-gke.1", True)])
def test_newer_fields_are_rendered_only_where_kubernetes_has_them(version, has_fields):
    values = {**ALL_OBJECTS, "admission": False, "keeper": {"enabled": True}}
    text = helm("template", RELEASE, CHART, f"--kube-version={version}", values=values)
    assert [field in text for field in ("unhealthyPodEvictionPolicy", "matchLabelKeys")] == [has_fields] * 2


def test_admission_names_the_kubernetes_that_it_needs():
    template = ("template", RELEASE, CHART)
    values = {**PLAIN, "admission": True}
    assert "admission: it needs Kubernetes 1.30" in try_helm(*template, "--kube-version=v1.29.9-gke.1", values=values).stderr
    assert "ValidatingAdmissionPolicy" in helm(*template, "--kube-version=v1.30.0-gke.1", values=values)


@pytest.mark.parametrize(
    ("values", "error"),
    [
        ({"passwords": {"enabled": True}, "server": {"tls": {"secretName": "a"}, "quorumTls": {"secretName": "b"}}}, ""),
        ({"server": {"config": {"java.security.auth.login.config": "/extra/jaas.conf"}}}, ""),
        ({"server": {"sasl": {"secretName": "a"}, "config": {"sessionRequireClientSASLAuth": True}}}, ""),
        ({"config": {"rules": [{"formats": ["curator"], "names": ["{namspace}.*"]}]}}, "namspace"),
        ({"server": {"config": {"tickTime": "soon"}}}, "tickTime"),
    ],
    ids=["secure", "mounted-login-file", "required-sasl", "rule", "zoo.cfg"],
)
def test_hook_validates_both_files(zoobridge, tmp_path, values, error):
    for name, text in files(pods(rendered({**PLAIN, **values}))["zoobridge-check"]).items():
        (tmp_path / name).write_text(text)
    done = attempt(zoobridge, "config", "check", "zoobridge.yaml", "--zoo-cfg", "zoo.cfg", cwd=tmp_path)
    assert done.returncode == bool(error) and error in done.stderr, done.stderr
