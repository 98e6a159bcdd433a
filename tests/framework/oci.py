"""A registry for images and charts."""

import json
from pathlib import Path

from framework.network import listens
from framework.process import Processes, run
from framework.programs import need

NAME = "registry.example"


def start_registry(processes: Processes, host: str, port: int, **http: object) -> None:
    need("skopeo")
    need("docker-registry")
    config = processes.directory / "registry.yml"
    storage = {"filesystem": {"rootdirectory": str(processes.directory / "registry")}}
    config.write_text(json.dumps({"version": 0.1, "storage": storage, "http": {"addr": f"{host}:{port}", **http}}))
    processes.start("registry", "docker-registry", "serve", config)
    processes.wait("registry", "the registry listens", lambda: listens(port, host))


def start_example_registry(processes: Processes, host: str) -> Path:
    """Serves https://registry.example in a private network. Returns its certificate, for SSL_CERT_FILE."""
    certificate = processes.directory / "registry.crt"
    key = processes.directory / "registry.key"
    names = ("-subj", f"/CN={NAME}", "-addext", f"subjectAltName=DNS:{NAME}")
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", *names, "-keyout", key, "-out", certificate)
    start_registry(processes, host, 443, tls={"certificate": str(certificate), "key": str(key)})
    return certificate
