//! A certificate authority for a server and its clients.

use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use zab::ServerConfig;
use zab::config::{ClientAuth, TlsSettings};

pub(crate) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pub(crate) pem: String,
}

impl Authority {
    pub(crate) fn new(name: &str) -> Authority {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let pem = params.self_signed(&key).unwrap().pem();
        Authority { issuer: Issuer::new(params, key), pem }
    }

    /// Signs a certificate for a name. Returns the certificate and its key.
    fn sign(&self, name: &str, purpose: ExtendedKeyUsagePurpose) -> (String, String) {
        let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params.extended_key_usages = vec![purpose];
        let key = KeyPair::generate().unwrap();
        (params.signed_by(&key, &self.issuer).unwrap().pem(), key.serialize_pem())
    }

    /// Writes a client certificate for this name, signed by this authority.
    pub(crate) fn write_client(&self, dir: &Path, name: &str) {
        let (chain, key) = self.sign(name, ExtendedKeyUsagePurpose::ClientAuth);
        std::fs::write(dir.join("tls.crt"), chain).unwrap();
        std::fs::write(dir.join("tls.key"), key).unwrap();
    }

    /// A server called `zoo` with a secure port, at which it trusts this authority. Clients find that in `ca.crt`.
    pub(crate) fn server(&self, dir: &Path) -> ServerConfig {
        let (chain, key) = self.sign("zoo", ExtendedKeyUsagePurpose::ServerAuth);
        std::fs::write(dir.join("server.pem"), key + &chain).unwrap();
        std::fs::write(dir.join("trust.pem"), &self.pem).unwrap();
        std::fs::write(dir.join("ca.crt"), &self.pem).unwrap();
        let mut config = ServerConfig::local(dir.join("data"));
        config.security.secure_address = Some("127.0.0.1:0".parse().unwrap());
        config.security.tls =
            Some(TlsSettings::pem(dir.join("server.pem"), dir.join("trust.pem"), ClientAuth::Need));
        config
    }
}
