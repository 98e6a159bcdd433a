//! Client certificates of version 1, for libraries that build their own TLS configuration.
//!
//! rustls parses a client's own certificate only to compare it with the private key, and skips that for a key that
//! does not return its public half.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, KeyProvider};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{Signer, SigningKey};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};

use crate::p521_keys::ring_provider;
use crate::{certified_key, provider};

/// Lets clients with the process's default provider present a certificate of any version. They verify servers as
/// before, but no longer notice a wrong key: check that with [`is_wrong_key`]. Call it before the first such client is
/// configured.
pub fn accept_own_certificates() {
    let _already_installed =
        CryptoProvider { key_provider: &OpaqueKeys, ..ring_provider() }.install_default();
}

/// Whether a private key belongs to another certificate than the first one. Both are PEM; false if either is not.
#[must_use]
pub fn is_wrong_key(certificates: &[u8], key: &[u8]) -> bool {
    let Ok(certificate) = CertificateDer::from_pem_slice(certificates) else { return false };
    let Ok(key) = PrivateKeyDer::from_pem_slice(key) else { return false };
    matches!(certified_key(vec![certificate], key, &provider()), Err(Error::InconsistentKeys(_)))
}

#[derive(Debug)]
struct OpaqueKeys;

impl KeyProvider for OpaqueKeys {
    fn load_private_key(&self, key: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        Ok(Arc::new(OpaqueKey(provider().key_provider.load_private_key(key)?)))
    }
}

/// A key that only signs.
#[derive(Debug)]
struct OpaqueKey(Arc<dyn SigningKey>);

impl SigningKey for OpaqueKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        self.0.choose_scheme(offered)
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        self.0.algorithm()
    }
}
