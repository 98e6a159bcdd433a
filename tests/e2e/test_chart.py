"""The Helm chart in deploy/chart."""

import json
import re

import pytest
import yaml

from e2e import pages
from e2e.chart import CHART, RELEASE, chart_at, create_restricted_namespace, files, helm, pod_template, rendered
from e2e.workloads import NAMESPACE
from framework.kubernetes import can_i, kubectl
from framework.pages import BLOCK
from framework.process import TIMEOUT, attempt, eventually, run
from framework.programs import ROOT, build, kubernetes_program

PROMETHEUS_OPERATOR = "github.com/prometheus-operator/prometheus-operator@v0.93.0"

# The values that must be set, and with them everything that needs a permission or adds objects.
PLAIN = {"image": "zoobridge:0.8.0"}
EVERYTHING = {
    **PLAIN,
    "config": {
        "groups": [{"path": "/nodes"}, {"path": "/leads", "lease": "kube-system/kube-controller-manager"}],
        "rules": [{"formats": ["curator"], "addresses": ["pod", "node"]}],
        "ensembles": [{"name": "legacy", "zookeeper": {"connect": "legacy:2181"}}],
        "imports": [
            {"name": "old", "format": "curator", "root": "/old", "namespace": NAMESPACE, "addresses": [], "endpoints": True}
        ],
        "bindings": [
            {"name": "orders", "namespace": NAMESPACE, "configMap": "orders", "path": "/config", "direction": "both"},
            {"name": "db", "namespace": NAMESPACE, "secret": "db", "hashKeyFile": "/key", "path": "/db", "direction": "both"},
        ],
    },
    "admission": True,
    "server": {"observers": {"enabled": True}},
}
COMPONENTS = ["members", "observers", "imports", "ensembles", "bindings", "nodes", "leases", "operator"]

# With kustomize these come by patches: a bound Secret, and for the operators further ensembles and bindings.
ONLY_CHART_GRANTS = {
    (account, NAMESPACE, "", resource, name, verb)
    for account, resource, name, verbs in [
        ("zoobridge", "secrets", "db", "get list watch patch"),
        ("zoobridge-operator", "secrets", "db", "get"),
        ("zoobridge-operator", "configmaps", "orders", "get"),
        ("zoobridge-operator", "secrets", "zoobridge-sessions-legacy", "get update delete"),
    ]
    for verb in verbs.split()
}


def kustomized(folder, components, resources=(), namespace=NAMESPACE, **more):
    overlay = {
        **more,
        "namespace": namespace,
        "resources": ["zoobridge/deploy/kustomize/default", *resources],
        "components": [f"zoobridge/deploy/kustomize/{component}" for component in components],
    }
    (folder / "kustomization.yaml").write_text(json.dumps(overlay))
    return list(yaml.safe_load_all(kubectl("kustomize", folder)))


def permissions(documents):
    """The effective RBAC permissions, however they are divided among roles."""
    roles = {
        (one["kind"], one["metadata"].get("namespace", NAMESPACE), one["metadata"]["name"]): one["rules"]
        for one in documents
        if one["kind"] in ("Role", "ClusterRole")
    }
    found = set()
    for binding in documents:
        if binding["kind"] not in ("RoleBinding", "ClusterRoleBinding"):
            continue
        namespace = binding["metadata"].get("namespace", NAMESPACE)
        role = binding["roleRef"]
        for subject in binding["subjects"]:
            assert subject["namespace"] == NAMESPACE, binding
            for rule in roles[role["kind"], namespace, role["name"]]:
                found |= {
                    (subject["name"], "*" if binding["kind"] == "ClusterRoleBinding" else namespace, group, resource, name, verb)
                    for group in rule["apiGroups"]
                    for resource in rule["resources"]
                    for name in rule.get("resourceNames", ["*"])
                    for verb in rule["verbs"]
                }
    return found


def without_release_labels(value):
    """Helm and kustomize have different ones."""
    if isinstance(value, dict):
        return {key: without_release_labels(inner) for key, inner in value.items() if not key.startswith("app.kubernetes.io/")}
    return [without_release_labels(inner) for inner in value] if isinstance(value, list) else value


def objects(documents):
    """All objects except those of RBAC, without the fields that may differ."""
    maps = {one["metadata"]["name"]: one["data"] for one in documents if one["kind"] == "ConfigMap"}
    found = {}
    for document in documents:
        kind, metadata = document["kind"], document["metadata"]
        # Helm creates no namespace, and kustomize has no hooks, and no policy for the bridge.
        if (
            "Role" in kind
            or kind in ("Namespace", "ConfigMap", "Job", "Pod")
            or (kind, metadata["name"])
            in (("NetworkPolicy", "zoobridge"), ("NetworkPolicy", "zoobridge-keeper"), ("CronJob", "zookeeper-maintenance"))
        ):
            continue
        metadata.pop("labels", None)
        metadata.pop("namespace", None)
        if list(metadata.get("annotations", [])) == ["checksum/pod"]:
            del metadata["annotations"]
        if kind in ("Service", "PodDisruptionBudget", "NetworkPolicy"):
            document = without_release_labels(document)
        if pod := pod_template(document):
            # The configuration is in a ConfigMap with kustomize, and in an annotation with Helm.
            volume = pod["spec"]["volumes"][0]
            texts = maps[volume["configMap"]["name"]] if "configMap" in volume else files(pod)
            # zoobridge.yaml is the user's.
            pod["spec"]["volumes"][0] = sorted(texts), sorted(re.findall(r"^[^#\n].*", texts.get("zoo.cfg", ""), re.MULTILINE))
            pod["metadata"] = pod["metadata"]["labels"]["app"]
            # The chart gives all pods the group that the server's volume needs.
            pod["spec"]["securityContext"].pop("fsGroup", None)
            # Kustomize keeps the zone constraint that overlays patch; test_spreading.py tests both placements.
            pod["spec"].pop("affinity", None)
            del pod["spec"].get("topologySpreadConstraints", [])[1:]
            container = pod["spec"]["containers"][0]
            container["env"] = {variable["name"]: variable for variable in container.get("env", [])}
        found[kind, metadata["name"]] = document
    return found


def test_chart_passes_lint():
    helm("lint", "--strict", CHART)


@pytest.mark.parametrize(
    ("values", "components", "resources", "only_in_chart"),
    [
        ({**PLAIN, "operator": False}, ["members"], [], set()),
        ({**PLAIN, "operator": False, "config": {"trustedNamespaces": ["shop"]}}, ["members", "nodes"], [], set()),
        (EVERYTHING, COMPONENTS, ["zoobridge/deploy/kustomize/admission"], ONLY_CHART_GRANTS),
        ({**PLAIN, "operator": False, "omitUserIds": True}, ["members", "openshift"], [], set()),
        ({**PLAIN, "operator": False, "config": {"bindByLabel": True}}, ["members", "bind-by-label"], [], set()),
    ],
    ids=["plain", "trusted-namespaces", "everything", "openshift", "bind-by-label"],
)
def test_chart_matches_kustomize(tmp_path, values, components, resources, only_in_chart):
    (tmp_path / "zoobridge").symlink_to(ROOT)
    # The servers' zoo.cfg is that of the manual.
    [(_, _, script)] = [block for block in BLOCK.findall((ROOT / pages.KUSTOMIZE).read_text()) if "<<CFG" in block[2]]
    run("sh", "-c", script[script.index("cat zoobridge/") :], cwd=tmp_path)
    zoo_cfg = [{"name": "zookeeper-config", "behavior": "replace", "files": ["zoo.cfg"]}]
    chart, manifests = (
        rendered(values),
        kustomized(tmp_path, [*components, "conditions", "passwords"], resources, configMapGenerator=zoo_cfg),
    )
    assert permissions(chart) ^ permissions(manifests) == only_in_chart
    assert objects(chart) == objects(manifests)


@pytest.mark.parametrize(
    ("config", "expected"),
    [
        ({}, {"pods list", "pods watch", "pods/status patch"}),
        ({"readinessGates": False}, {"pods list", "pods watch"}),
        ({"readinessGates": False, "podAnnotations": False}, {"pods list"}),
    ],
)
def test_switches_take_away_the_permissions_for_pods(config, expected):
    granted = permissions(rendered({**PLAIN, "operator": False, "config": config}))
    of_bridge = [(resource, verb) for account, _, _, resource, _, verb in granted if account == "zoobridge"]
    assert {f"{resource} {verb}" for resource, verb in of_bridge if resource.startswith("pods")} == expected


@pytest.mark.parametrize(
    ("version", "values", "is_granted"),
    [("v1.30.0-gke.1", {}, True), ("v1.29.9", {}, False), ("v1.30.0", {"serviceConditions": False}, False)],
)
def test_permission_for_conditions_comes_only_with_its_policy(version, values, is_granted):
    text = helm("template", RELEASE, CHART, f"--kube-version={version}", values=PLAIN | values)
    documents = [one for one in yaml.safe_load_all(text) if one]
    resources = {resource for _, _, _, resource, _, _ in permissions(documents)}
    kinds = {one["kind"] for one in documents}
    assert ["services/status" in resources, "ValidatingAdmissionPolicyBinding" in kinds] == [is_granted] * 2


def test_imports_component_adds_no_cluster_wide_object(tmp_path):
    (tmp_path / "zoobridge").symlink_to(ROOT)
    (tmp_path / "kustomization.yaml").write_text("components: [zoobridge/deploy/kustomize/imports]")
    assert [one["kind"] for one in yaml.safe_load_all(kubectl("kustomize", tmp_path))] == ["Role", "RoleBinding"]


@pytest.mark.long(name="chart")
def test_bind_by_label_component_follows_the_namespace_of_the_overlay(tmp_path):
    (tmp_path / "zoobridge").symlink_to(ROOT)
    documents = kustomized(tmp_path, ["operator", "bind-by-label"], namespace="other")
    [policy] = [one for one in documents if one["kind"] == "ValidatingAdmissionPolicy"]
    assert policy["spec"]["matchConditions"][0]["expression"].endswith("== 'system:serviceaccount:other:zoobridge'")
    [operator] = [one for one in documents if (one["kind"], one["metadata"]["name"]) == ("ClusterRole", "zoobridge-operator")]
    assert operator["rules"][-1] == {"apiGroups": [""], "resources": ["configmaps"], "verbs": ["get", "list"]}


def test_rendered_manifests_and_kustomize_select_only_their_own_pods(tmp_path):
    (tmp_path / "zoobridge").symlink_to(ROOT)
    chart = rendered({**EVERYTHING, "podMonitor": {"enabled": True}})
    for documents in (chart, kustomized(tmp_path, ["members", "observers"])):
        pods = [pod_template(one)["metadata"]["labels"] for one in documents if one["kind"] in ("Deployment", "StatefulSet")]
        specs = [
            one["spec"] for one in documents if one["kind"] in ("Service", "PodDisruptionBudget", "NetworkPolicy", "PodMonitor")
        ]
        peers = [peer for spec in specs for rule in spec.get("ingress", []) for peer in rule.get("from", [])]
        for spec in specs + peers:
            selector = spec.get("selector") or spec["podSelector"]
            labels = {key: value for key, value in selector.get("matchLabels", selector).items() if key != "app"}
            assert labels and all(labels.items() <= pod.items() for pod in pods), spec


def test_overlays_can_patch_the_zone_constraint(tmp_path):
    (tmp_path / "zoobridge").symlink_to(ROOT)
    patch = [{"op": "replace", "path": "/spec/template/spec/topologySpreadConstraints/1/maxSkew", "value": 2}]
    patches = [{"target": {"group": "apps"}, "patch": json.dumps(patch)}]
    workloads = [one for one in kustomized(tmp_path, ["members", "observers"], patches=patches) if one["apiVersion"] == "apps/v1"]
    patched = [pod_template(one)["spec"]["topologySpreadConstraints"][1] for one in workloads]
    assert [(one["topologyKey"], one["maxSkew"]) for one in patched] == [("topology.kubernetes.io/zone", 2)] * 4


def test_bind_by_label_needs_roles_only_for_secrets():
    def chart(*bindings, **values):
        return rendered({**PLAIN, **values, "config": {"bindByLabel": True, "bindings": bindings}})

    def granted(documents):
        return {(account, where, name, verb) for account, where, _, _, name, verb in permissions(documents) - plain}

    def verbs(account, where, name, verbs):
        return {(account, where, name, verb) for verb in verbs.split()}

    plain = permissions(rendered(PLAIN))
    written, secret = ({**one, "namespace": "shop"} for one in EVERYTHING["config"]["bindings"])
    always = verbs("zoobridge", "*", "*", "get list watch patch") | verbs("zoobridge-operator", "*", "*", "get list")
    assert granted(chart({**written, "direction": "to-zookeeper"})) == always
    assert granted(chart(written)) == always | verbs("zoobridge", "*", "*", "create")
    by_name = verbs("zoobridge", "shop", "db", "get list watch patch") | verbs("zoobridge-operator", "shop", "db", "get")
    assert granted(chart(secret)) == always | by_name
    assert len(chart(written)) == len(chart()) == len(chart(configMapPolicy=False)) + 2


def test_install_upgrade_rollback_and_uninstall(cluster, tmp_path):
    """Starts from the chart as it was before its last change."""
    before = run("git", "-C", ROOT, "log", "-2", "--format=%H", "--", "deploy/chart").split()[-1]
    create_restricted_namespace()
    helm("install", RELEASE, chart_at(before, tmp_path), values={**PLAIN, "passwords": {"enabled": True}})
    operator = json.loads(build("go", "mod", "download", "-json", PROMETHEUS_OPERATOR))["Dir"]
    pod_monitors = f"{operator}/example/prometheus-operator-crd/monitoring.coreos.com_podmonitors.yaml"
    kubectl("create", "-f", pod_monitors)
    eventually("the API serves PodMonitors", lambda: attempt(kubernetes_program("kubectl"), "get", "podmonitors").returncode == 0)
    kubectl("rollout", "status", "statefulset/zookeeper", f"--timeout={TIMEOUT}s", namespace=NAMESPACE)
    helm("upgrade", RELEASE, CHART, values={**EVERYTHING, "podMonitor": {"enabled": True}})
    manifest = helm("get", "manifest", RELEASE)
    eventually("the upgrade grants a permission", lambda: can_i("zoobridge", NAMESPACE, "list", "nodes"))
    helm("rollback", RELEASE)
    eventually("the rollback revokes it", lambda: not can_i("zoobridge", NAMESPACE, "list", "nodes"))
    assert can_i("zoobridge", NAMESPACE, "delete", "services"), "the Services of the removed import would stay"
    # Then all pods are ready, and a node can be drained.
    for budget in ("pdb/zoobridge", "pdb/zookeeper"):
        kubectl("wait", budget, "--for=jsonpath={.status.disruptionsAllowed}=1", f"--timeout={TIMEOUT}s", namespace=NAMESPACE)
    helm("uninstall", RELEASE, "--wait")
    [roles] = [text for _, _, text in BLOCK.findall((ROOT / pages.UNINSTALL).read_text()) if "rolebinding" in text]
    kubectl(*roles.split()[1:])
    assert kubectl("get", "--ignore-not-found", "-o", "name", "-f", "-", namespace=NAMESPACE, stdin=manifest) == ""
