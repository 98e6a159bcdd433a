//! The curve P-521, which `keytool` and `openssl` offer and ring does not support.

use std::sync::{Arc, LazyLock};

use p521::SecretKey;
use p521::ecdsa::signature::Signer as _;
use p521::ecdsa::signature::hazmat::PrehashVerifier;
use p521::ecdsa::{DerSignature, SigningKey, VerifyingKey};
use p521::pkcs8::DecodePrivateKey;
use rustls::crypto::{CryptoProvider, KeyProvider, WebPkiSupportedAlgorithms, ring};
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, alg_id,
};
use rustls::sign::{Signer, SigningKey as TlsKey, public_key_to_spki};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};
use sha2::{Digest, Sha256, Sha384, Sha512};

/// ring's algorithms.
#[expect(deprecated, reason = "it lacks post-quantum algorithms, but is the provider of the whole tree")]
pub(crate) fn ring_provider() -> CryptoProvider {
    ring::default_provider()
}

/// ring's algorithms, and signatures with P-521.
#[must_use]
pub fn provider() -> CryptoProvider {
    let (all, mapping) = &*ALGORITHMS;
    CryptoProvider {
        signature_verification_algorithms: WebPkiSupportedAlgorithms { all, mapping },
        key_provider: &Keys,
        ..ring_provider()
    }
}

type Algorithm = &'static dyn SignatureVerificationAlgorithm;
type Algorithms = (Vec<Algorithm>, Vec<(SignatureScheme, &'static [Algorithm])>);

static ALGORITHMS: LazyLock<Algorithms> = LazyLock::new(|| {
    let of_ring = ring_provider().signature_verification_algorithms;
    let all = of_ring.all.iter().copied().chain([WITH_SHA256, WITH_SHA384, WITH_SHA512]);
    let scheme = (SignatureScheme::ECDSA_NISTP521_SHA512, &[WITH_SHA512] as &[_]);
    (all.collect(), of_ring.mapping.iter().copied().chain([scheme]).collect())
});

/// Verifies P-521 signatures. CAs use different hashes, depending on their tooling.
#[derive(Debug)]
struct Verification {
    id: AlgorithmIdentifier,
    hash: fn(&[u8]) -> Vec<u8>,
}

const WITH_SHA256: Algorithm =
    &Verification { id: alg_id::ECDSA_SHA256, hash: |message| Sha256::digest(message).to_vec() };
const WITH_SHA384: Algorithm =
    &Verification { id: alg_id::ECDSA_SHA384, hash: |message| Sha384::digest(message).to_vec() };
const WITH_SHA512: Algorithm =
    &Verification { id: alg_id::ECDSA_SHA512, hash: |message| Sha512::digest(message).to_vec() };

impl SignatureVerificationAlgorithm for Verification {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let key = VerifyingKey::from_sec1_bytes(public_key).map_err(|_| InvalidSignature)?;
        let signature = DerSignature::from_bytes(signature).map_err(|_| InvalidSignature)?;
        key.verify_prehash(&(self.hash)(message), &signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_P521
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.id
    }
}

/// Loads private keys: P-521 keys here, all others with ring.
#[derive(Debug)]
struct Keys;

impl KeyProvider for Keys {
    fn load_private_key(&self, key: PrivateKeyDer<'static>) -> Result<Arc<dyn TlsKey>, Error> {
        let found = match &key {
            PrivateKeyDer::Pkcs8(key) => SecretKey::from_pkcs8_der(key.secret_pkcs8_der()).ok(),
            PrivateKeyDer::Sec1(key) => SecretKey::from_sec1_der(key.secret_sec1_der()).ok(),
            _ => None,
        };
        match found {
            Some(found) => Ok(Arc::new(Key(found.into()))),
            None => ring_provider().key_provider.load_private_key(key),
        }
    }
}

#[derive(Debug, Clone)]
struct Key(SigningKey);

impl TlsKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered.contains(&self.scheme()).then(|| Box::new(self.clone()) as Box<dyn Signer>)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        let point = self.0.verifying_key().to_sec1_point(false);
        Some(public_key_to_spki(&alg_id::ECDSA_P521, point))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature: DerSignature =
            self.0.try_sign(message).map_err(|error| Error::General(error.to_string()))?;
        Ok(signature.as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP521_SHA512
    }
}
