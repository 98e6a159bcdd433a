"""Certificates for the names "server" and "client", and their CA."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

NOW = datetime.now(UTC)
KEYS = {name: ec.generate_private_key(ec.SECP256R1()) for name in ("ca", "retired-ca", "server", "client")}


def certificate(name: str, days_left: int, lifetime: int = 365) -> bytes:
    """PEM. A CA signs itself."""
    issuer = name if name.endswith("ca") else "ca"
    end = NOW + timedelta(days_left)
    issuer_name, subject = (x509.Name.from_rfc4514_string(f"CN={common_name}") for common_name in (issuer, name))
    serial = x509.random_serial_number()
    builder = x509.CertificateBuilder(issuer_name, subject, KEYS[name].public_key(), serial, end - timedelta(lifetime), end)
    builder = builder.add_extension(x509.BasicConstraints(name == issuer, None), critical=True)
    return builder.sign(KEYS[issuer], hashes.SHA256()).public_bytes(Encoding.PEM)


def issue(directory: Path, name: str, days_left: int = 300, lifetime: int = 365) -> str:
    """Writes NAME.pem, and returns its path. It also has the key, or for the CA another CA that has expired."""
    key = KEYS[name].private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    path = directory / f"{name}.pem"
    path.write_bytes(certificate(name, days_left, lifetime) + (certificate("retired-ca", -1) if name == "ca" else key))
    return str(path)
