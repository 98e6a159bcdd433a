"""What teams and administrators can do on the manual's installation, each with their own permissions.

The pods run no program. The tests write their registrations, and test_moves.py has real ones.
"""

import json
import re

import pytest
import yaml
from kazoo.security import make_acl, make_digest_acl

from e2e import pages
from e2e.applications import NAMESPACE
from e2e.chart import CHART, RELEASE, helm, rendered, try_helm
from e2e.first_steps import accepted_rules, without_wide_rule
from e2e.moving import condition
from e2e.registry import stats
from e2e.team import APPLICATION_CHART, GATE, become_team, kubeconfig_of, yaml_blocks
from framework.aged_registry import dubbo_url
from framework.kubernetes import items, kubectl
from framework.process import attempt, eventually, run
from framework.programs import zoobridge
from framework.zookeeper import children

long = pytest.mark.long(name="tutorials")
READING_TOOLS = (
    *("doctor", "status", "verify", "explain shop/orders", "history shop/orders", "dashboard -o human", "plan", "diff"),
    *("confirm", "adopt shop", "preview -f values.yaml"),
)


def pod_of(name, namespace=NAMESPACE):
    return eventually(
        f"{name} has a pod", lambda: [pod for pod in items("pods", namespace, f"app={name}") if "podIP" in pod["status"]]
    )[0]


def release(page, name, old="", new="", namespace=NAMESPACE):
    """Applies the manifest of a tutorial under another name, with one replacement. Returns the pod's status."""
    manifest = yaml_blocks(page)[0]
    assert old in manifest
    manifest = re.sub("orders|stock", name, manifest.replace(old, new))
    kubectl("apply", "--validate=false", "-f-", namespace=namespace, stdin=manifest)
    return pod_of(name, namespace)["status"]


def register_dubbo(client, name, address, root="/staging/dubbo", more=""):
    interface = f"com.acme.{name}.Api"
    client.create(
        f"{root}/{interface}/providers/{dubbo_url('provider', interface, address, name)}{more}", ephemeral=True, makepath=True
    )


def release_self_registered_spring(client, name):
    """The pod registers before its probe succeeds."""
    strict = "zoobridge.io/strict"
    address = release(pages.SPRING_CLOUD_MIGRATION, name, strict, f'controlplane.test/ready: "false"\n        {strict}')["podIP"]
    payload = {
        "@class": "org.springframework.cloud.zookeeper.discovery.ZookeeperInstance",
        "id": name,
        "name": name,
        "metadata": {},
    }
    instance = {"name": name, "id": "own", "address": address, "port": 8080, "payload": payload, "serviceType": "DYNAMIC"}
    client.create(f"/services/{name}/own", json.dumps(instance).encode(), ephemeral=True, makepath=True)
    kubectl("annotate", "pods", f"--selector=app={name}", "controlplane.test/ready-", namespace=NAMESPACE)


def open_gate(name):
    """The beginning of its message."""
    eventually(f"the gate of {name} opens", lambda: condition(pod_of(name), GATE).get("status") == "True")
    gate = condition(pod_of(name), GATE)
    assert gate["reason"] == "Registered"
    return gate["message"].split(":")[0]


def upgrade(guide, *options):
    image = "--set=image=registry.example/zoobridge:0.8.0"
    helm("upgrade", RELEASE, CHART, "--wait", "--values", guide.directory / "values.yaml", image, *options)


@long
def test_gates_say_who_has_registered_and_narrow_rules_replace_the_wide_one(manual, own_zookeeper):
    client = own_zookeeper
    kubectl("create", "namespace", NAMESPACE)
    register_dubbo(client, "orders", "10.0.0.7", root="/dubbo")
    register_dubbo(client, "orders", release(pages.DUBBO, "orders")["podIP"])
    register_dubbo(client, "mail", release(pages.DUBBO, "mail")["podIP"], root="/dubbo")
    release(pages.SPRING_CLOUD_MIGRATION, "stock")
    release_self_registered_spring(client, "users")
    # No pod has the address of this provider.
    kubectl("expose", "deployment/stock", "--name=outside", "--type=NodePort", "--port=8080", namespace=NAMESPACE)
    kubectl("annotate", "service/outside", "zoobridge.io/spring=outside", "zoobridge.io/address=node", namespace=NAMESPACE)
    assert [open_gate(name) for name in ("orders", "stock")] == ["published by the bridge"] * 2
    assert [open_gate(name) for name in ("mail", "users")] == ["self-registered"] * 2
    eventually("the node ports are published", lambda: len(children(client, "/services/outside")) == 3)
    directories = ("/dubbo/com.acme.orders.Api/providers", "/services/orders", "/services/stock", "/services/outside")
    before = [stats(client, directory) for directory in directories]

    manual.open(pages.RULES).run("Narrow the rule")
    (rule,) = yaml.safe_load(manual.output)["rules"]
    assert rule["names"] == ["com.acme.mail.*", "com.acme.orders.*", "orders", "outside", "stock", "users"]
    assert (rule["formats"], rule["addresses"], rule["shared"]) == (["dubbo", "dubbo3", "spring"], ["pod", "node"], True)
    without_wide_rule(manual).run_block("sh", "exit 3", "zoobridge preview -f values.yaml")
    manual.add_values(json.dumps({"config": {"rules": [rule]}}))
    manual.run_block("sh", "", "zoobridge preview -f values.yaml")
    old = eventually("the first rules are recorded", accepted_rules)
    upgrade(manual)
    eventually("a leader has accepted the new rules", lambda: accepted_rules() not in (old, None))
    manual.run_block("sh", "retry", "zoobridge diff")
    assert json.loads(run(zoobridge(), "confirm", "--output=json"))["holds"] == []
    assert [stats(client, directory) for directory in directories] == before


@long
def test_application_with_a_password_is_published_once_the_bridge_has_it(manual, own_zookeeper):
    kubectl("create", "namespace", NAMESPACE)
    eventually("the bridge creates the staging root", lambda: own_zookeeper.exists("/staging/dubbo"))
    assert own_zookeeper.get_acls("/staging/dubbo")[0] == [make_acl("world", "anyone", all=True)]
    # Like Dubbo 3, it creates each znode for its own user alone.
    own_zookeeper.add_auth("digest", "orders:tiger")
    own_zookeeper.default_acl = [make_digest_acl("orders", "tiger", all=True)]
    register_dubbo(own_zookeeper, "orders", release(pages.DUBBO, "orders")["podIP"])
    eventually("the bridge reports the pod", lambda: "ExportsUnknown" in [event["reason"] for event in items("events", NAMESPACE)])
    assert condition(pod_of("orders"), GATE).get("status") != "True"

    (manual.directory / "application-digests").write_text("orders:tiger\n")
    manual.open(pages.PASSWORD).run("Add the password of applications")
    assert open_gate("orders") == "published by the bridge"

    def digests():
        return kubectl("get", "secret/zoobridge-passwords", "--template={{base64decode .data.digest}}", namespace=RELEASE).split()

    old, _ = digests()
    manual.run("Replace the password")
    new, kept = digests()
    assert new != old and kept == "orders:tiger"
    manual.run_block("sh", "retry", "zoobridge verify shop/orders-zk")


@long
def test_describe_has_the_cause_and_the_remedy_of_each_mistake(manual, own_zookeeper):
    for namespace in (NAMESPACE, "unlisted"):
        kubectl("create", "namespace", namespace)
    become_team(manual)
    kubectl("create", "rolebinding", "team", "--clusterrole=edit", "--serviceaccount=shop:team", namespace="unlisted")
    expected = {}

    def dubbo(name, says, old="", new="", address="podIP", namespace=NAMESPACE, **registration):
        register_dubbo(own_zookeeper, name, release(pages.DUBBO, name, old, new, namespace)[address], **registration)
        expected[namespace, name] = says

    def spring(name, says, old="", new="", namespace=NAMESPACE):
        expected[namespace, name] = says
        release(pages.SPRING_CLOUD_MIGRATION, name, old, new, namespace)

    dubbo("ignored", "still register themselves…set the address", root="/dubbo")
    dubbo("root", "no usable registration…below /staging/dubbo", root="/stagign/dubbo")
    dubbo("node", "no usable registration…registered-address: node", address="hostIP")
    dubbo("stub", "the parameter is omitted; remove it, or add", more="%26stub%3Dtrue")
    dubbo("grant", "no rule grants…add", namespace="unlisted")
    dubbo("label", "no published Service selects…correct its selector", "orders-zk  # zoobridge", "other-zk")
    dubbo("gate", "nothing opens its readiness gate…correct readinessGates", GATE, "zoobridge.io/registred")
    dubbo("strict", "zoobridge.io/strict must be true, false or preview", 'strict: "true"', 'strict: "yes"')
    dubbo("source", "is not one of: service, pod, registration", "exports: registration", "exports: staging")
    dubbo("port", "no usable registration…targetPort", "clusterIP: None", "clusterIP: None\n  ports: [{port: 80}]")
    spring("name", "without zoobridge.io/spring; correct", "zoobridge.io/spring:", "example.com/spring:")
    spring("json", "zoobridge.io/spring-metadata: it is not a JSON object…correct", '{"version":"v1"}', "version=v1")
    spring("rule", "no rule grants…add this rule", namespace="unlisted")
    release_self_registered_spring(own_zookeeper, "twice")
    expected[NAMESPACE, "twice"] = "self-registered…turn off the application's registration"

    ((_, _, script),) = manual.open(pages.DUBBO).blocks("If the pods are not published")
    for (namespace, name), says in expected.items():
        manual.run_block("sh", "retry", script.replace("shop", namespace).replace("orders", name))
        manual.check_output(f"…{says}…")
    assert not [event["message"] for event in items("events") if "`zoobridge " in event["message"]]


@long
def test_engineer_on_call_finds_a_deleted_service_with_the_role_view(manual, own_zookeeper):
    kubectl("create", "namespace", NAMESPACE)
    register_dubbo(own_zookeeper, "orders", release(pages.DUBBO, "orders")["podIP"])
    assert open_gate("orders") == "published by the bridge"
    kubectl("create", "clusterrolebinding", "on-call", "--clusterrole=view", f"--serviceaccount={NAMESPACE}:on-call")
    manual.replacements["kubectl "] = f"kubectl --kubeconfig {kubeconfig_of('on-call', manual.directory)} "
    manual.run_block("sh", "retry", "kubectl -n zoobridge auth can-i list pods")
    manual.run_block("sh", "exit 1", "kubectl -n zoobridge auth can-i create pods --subresource exec")
    denied = attempt(zoobridge(), "verify", "--kubeconfig", manual.directory / "on-call.kubeconfig").stderr
    assert "pods/exec" in denied and "keepers" not in denied

    kubectl("delete", "service/orders-zk", namespace=NAMESPACE)
    for heading in ("Check the bridge", "Why is my Service not published?", "Consumers find no providers"):
        manual.open(pages.TROUBLESHOOTING).run(heading)
    kubectl("delete", "events", "--all", namespace=NAMESPACE)
    release(pages.DUBBO, "orders")
    manual.run("Check the repair")


@long
def test_service_outlives_helm_and_admission_needs_the_label(manual, own_zookeeper):
    def install(values):
        return try_helm("upgrade", "--install", "invoices", APPLICATION_CHART, values=values, namespace=NAMESPACE)

    def services():
        return [service["metadata"]["uid"] for service in items("services", NAMESPACE)]

    kubectl("create", "namespace", NAMESPACE)
    upgrade(manual, "--set=admission=true")
    moved = yaml.safe_load(yaml_blocks(pages.APPLICATION_CHART)[0])
    manifest = manual.directory / "rendered.yaml"
    manifest.write_text(helm("template", "invoices", APPLICATION_CHART, values=moved))
    dry_run = f"kubectl -n shop create --dry-run=server -f {manifest}"
    manual.run_block("sh", "retry exit 1", dry_run)
    manual.check_output("addresses other than those of pods are not granted")
    kubectl("label", "namespace", NAMESPACE, "zoobridge.io/grants=more")
    manual.run_block("sh", "retry", dry_run)

    assert install({"image": moved["image"]}).returncode == 0 and not services()
    assert install(moved).returncode == 0
    (service,) = services()
    helm("rollback", "invoices", "1", namespace=NAMESPACE)
    assert GATE not in kubectl("get", "deployment/invoices", "-o=jsonpath={.spec}", namespace=NAMESPACE)
    assert install(moved).returncode == 0
    helm("uninstall", "invoices", namespace=NAMESPACE)
    assert services() == [service]


def test_administrator_roles_exist_only_on_request_unbound_and_not_aggregated():
    values = {"image": "registry.example/zoobridge:test"}
    default = rendered(values)
    values["rbac"] = {"administrator": True}
    added = [one for one in rendered(values) if one not in default]
    assert [one["kind"] for one in added] == ["ClusterRole", "Role"]
    assert "aggregat" not in json.dumps(added) and "pods/exec" not in json.dumps(added[0]["rules"])
    values["commonLabels"] = {"rbac.authorization.k8s.io/aggregate-to-edit": "true"}
    assert "remove it from commonLabels" in try_helm("template", RELEASE, CHART, values=values).stderr


@long
def test_tools_work_with_the_administrator_roles_and_with_what_a_denial_lists(manual):
    manual.run("Publish a Service")
    users = {name: kubeconfig_of(name, manual.directory) for name in ("administrator", "other")}

    def tool(user, command):
        return attempt(zoobridge(), *command.split(), "--kubeconfig", users[user], cwd=manual.directory)

    def succeeds(user, command):
        manual.run_block("sh", "retry", f"zoobridge {command} --kubeconfig {users[user]}")
        assert "(403)" not in manual.output
        return manual.output

    def grant_what_is_listed(command):
        denied = tool("other", command)
        print(denied.stderr)
        assert denied.returncode == 1 and "with --bridge-namespace" not in denied.stderr
        for namespace, rules in re.findall(r"you lack, in the (?:whole cluster|namespace (\S+)):\n((?:  - .*\n)+)", denied.stderr):
            kind = "Role" if namespace else "ClusterRole"
            name = command.split()[0]
            role = {
                "apiVersion": "rbac.authorization.k8s.io/v1",
                "kind": kind,
                "metadata": {"name": name},
                "rules": yaml.safe_load(rules),
            }
            kubectl("create", "-f-", namespace=namespace, stdin=json.dumps(role))
            kubectl(
                "create",
                f"{kind.lower()}binding",
                name,
                f"--{kind.lower()}={name}",
                "--serviceaccount=shop:other",
                namespace=namespace,
            )

    manual.replacements["--group platform"] = "--serviceaccount shop:administrator"
    manual.open(pages.PERMISSIONS).run("The tools")
    for command in (*READING_TOOLS, "adopt --rules --ignore-grants", "zk create /note", "take-over", "gc --owner retired"):
        assert "may not" not in succeeds("administrator", command)

    kubectl("create", "rolebinding", "other", "--clusterrole=edit", "--serviceaccount=shop:other", namespace="default")
    assert re.search(r"(?s)--bridge-namespace.*\[nodes\].*\[pods/exec\].*as the bridge", tool("other", "verify").stderr)
    option = "--bridge-namespace zoobridge"
    grant_what_is_listed(f"verify {option}")
    assert re.search(r"(?s)may not read the Secret.*unknown.*shop.orders +2 +ok\n", succeeds("other", f"verify {option}"))
    status = succeeds("other", f"status {option}")
    assert "its holder is unknown" in status and "1 Service, 2 znodes" in status
    grant_what_is_listed(f"adopt shop {option}")
    for command in READING_TOOLS:
        succeeds("other", f"{command} {option}")
    kubectl("delete", "clusterrolebinding,clusterrole", "verify")
    eventually("the role is revoked", lambda: tool("other", f"plan {option}").returncode)
    grant_what_is_listed(f"plan {option}")
    succeeds("other", f"plan {option}")
