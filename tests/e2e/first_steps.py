"""The manual's installation, made by the commands of its page."""

import base64
import json

import yaml

from e2e import pages
from e2e.applications import NODE
from e2e.chart import chart_image
from e2e.team import yaml_blocks
from e2e.workloads import NAMESPACE
from framework.kubernetes import kubectl
from framework.pages import BLOCK
from framework.process import eventually
from framework.programs import ROOT, zoobridge

# The reader chooses one of these sections.
OWN_ZOOKEEPER = "Values for your own ZooKeeper"
NEW_ENSEMBLE = "Values for a new ensemble"
OLD_ZOOKEEPER = "10.244.0.2"


def prepare_stand_in(cluster, tag="0.8.0"):
    """Gives the stand-in kubelet the chart's image, and the names of the reader's ensembles."""
    image = chart_image(cluster, zoobridge(), tag)
    link = cluster / "images/uninstall" / image
    link.parent.mkdir(parents=True)
    link.symlink_to(cluster / "images/server" / image)
    (cluster / "volumes").mkdir(exist_ok=True)
    # It copies the first file to the second only when an EndpointSlice of that namespace changes.
    for name in ("hosts", f"volumes/hosts-{NAMESPACE}"):
        (cluster / name).write_text(f"{NODE} zookeeper.example\n{OLD_ZOOKEEPER} old-zookeeper.example\n")


def values_of_the_guide(section=OWN_ZOOKEEPER):
    values = yaml.safe_load(yaml_blocks(pages.INSTALL)[0])
    if section == NEW_ENSEMBLE:
        del values["config"]["zookeeper"]
    return values


def install_command_of_the_readme():
    [script] = [text for _, _, text in BLOCK.findall((ROOT / "README.md").read_text()) if text.startswith("helm install")]
    return script


def install(guide, section):
    guide.open(pages.INSTALL).run(OWN_ZOOKEEPER)
    if section == NEW_ENSEMBLE:
        guide.run_block("yaml", "values.yaml", yaml.safe_dump(values_of_the_guide(section)))
    guide.run("Install the chart")
    return guide


def import_listed_names(guide):
    """Adds the installation's import, with the guide's lines that limit it to some names."""
    namespace, (language, directive, values) = guide.open(pages.INSTALL).blocks("Import your registry")
    _, _, lines = guide.open(pages.IMPORT).blocks("What is imported")[0]
    guide.run_block(*namespace)
    guide.run_block(language, directive, values + lines)
    return guide


def without_wide_rule(guide):
    """Removes it from the reader's file, so that after the next upgrade only narrow rules grant names."""
    path = guide.directory / "values.yaml"
    values = yaml.safe_load(path.read_text())
    del values["config"]["trustedNamespaces"]
    path.write_text(yaml.safe_dump(values))
    return guide


def accepted_rules():
    """The fingerprint of the rules that a bridge leader has accepted last."""
    stored = kubectl("get", "secret/zoobridge-sessions", r"-o=jsonpath={.data.sessions\.json}", namespace=NAMESPACE)
    return next((session.get("rules") for session in json.loads(base64.b64decode(stored) or "[]")), None)


def grant_the_name(guide):
    """Helm can return while an old replica leads. The guard would count a rename then as part of the rule change."""
    old = eventually("the first rules are recorded", accepted_rules)
    guide.open(pages.PUBLISH).run("Grant the name")
    eventually("a leader has accepted the new rules", lambda: accepted_rules() not in (old, None))
    return guide
