"""An application team, which has the role `edit` in its namespace, and the manifests that the manual gives it."""

import json

import yaml

from e2e import pages
from e2e.applications import NAMESPACE
from framework.kubernetes import kubectl
from framework.pages import BLOCK
from framework.programs import ROOT

APPLICATION_CHART = ROOT / "deploy/application"
GATE = "zoobridge.io/registered"


def kubeconfig_of(user, directory):
    """Creates a ServiceAccount without any role in the team's namespace."""
    kubectl("create", "serviceaccount", user, namespace=NAMESPACE)
    config = json.loads(kubectl("config", "view", "--raw", "--flatten", "--minify", "-o=json"))
    config["users"][0]["user"] = {"token": kubectl("create", "token", user, "--duration=4h", namespace=NAMESPACE).strip()}
    path = directory / f"{user}.kubeconfig"
    path.touch(0o600)
    path.write_text(json.dumps(config))
    return path


def become_team(guide):
    """From now on, the reader of the pages has neither the CLI nor access to the bridge."""
    guide.environment["KUBECONFIG"] = str(kubeconfig_of("team", guide.processes.directory))
    kubectl("create", "rolebinding", "team", "--clusterrole=edit", f"--serviceaccount={NAMESPACE}:team", namespace=NAMESPACE)
    (guide.programs / "zoobridge").unlink()
    guide.run_block("sh", "retry", "kubectl -n shop auth can-i create deployments")
    guide.run_block("sh", "exit 1", "kubectl -n zoobridge auth can-i list pods")


def yaml_blocks(page):
    return [text for language, _, text in BLOCK.findall((ROOT / page).read_text()) if language == "yaml"]


def address_with_backup_servers():
    """The Dubbo address that the manual shows for three servers."""
    (address,) = [line for line in (ROOT / pages.MANIFEST).read_text().splitlines() if line.startswith("zookeeper://zk1")]
    return address


def before_the_move(manifest):
    """The Deployment of a tutorial, without the marked lines."""
    _, deployment = yaml.safe_load_all("\n".join(line for line in manifest.splitlines() if not line.endswith("# zoobridge")))
    return deployment
