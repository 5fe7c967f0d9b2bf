//! Builds a private key's certificate chain from the unordered certificates of a PKCS #12 store.

use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::ParsedExtension;

/// Returns `leaf`, followed by its issuers among `all` up to a self-signed one.
pub(super) fn of(
    leaf: &CertificateDer<'static>,
    all: &[CertificateDer<'static>],
) -> Vec<CertificateDer<'static>> {
    let mut chain = vec![leaf];
    while let Some(issuer) = issuer_of(chain[chain.len() - 1], all)
        && !chain.contains(&issuer)
    {
        chain.push(issuer);
    }
    chain.into_iter().cloned().collect()
}

fn issuer_of<'a>(
    certificate: &[u8],
    all: &'a [CertificateDer<'static>],
) -> Option<&'a CertificateDer<'static>> {
    let subject = parse(certificate).filter(|own| !has_issued(own, own))?;
    all.iter().find(|der| parse(der).is_some_and(|issuer| has_issued(&issuer, &subject)))
}

fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    x509_parser::parse_x509_certificate(der).ok().map(|(_, parsed)| parsed)
}

/// Compares the names as text, whose encodings may differ. The key identifiers, if both certificates
/// have one, tell apart two authorities of the same name.
fn has_issued(issuer: &X509Certificate<'_>, subject: &X509Certificate<'_>) -> bool {
    let own = issuer.extensions().iter().find_map(|one| match one.parsed_extension() {
        ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0),
        _ => None,
    });
    let wanted = subject.extensions().iter().find_map(|one| match one.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(ids) => ids.key_identifier.as_ref().map(|id| id.0),
        _ => None,
    });
    issuer.subject().to_string().eq_ignore_ascii_case(&subject.issuer().to_string())
        && own.zip(wanted).is_none_or(|(own, wanted)| own == wanted)
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

    use super::*;

    type Issued = CertifiedIssuer<'static, KeyPair>;

    fn issued(name: &str, issuer: Option<&Issued>) -> Issued {
        let (key, mut fields) = (KeyPair::generate().unwrap(), CertificateParams::default());
        fields.distinguished_name.push(DnType::CommonName, name);
        fields.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        fields.use_authority_key_identifier_extension = true;
        match issuer {
            Some(issuer) => CertifiedIssuer::signed_by(fields, key, issuer).unwrap(),
            None => CertifiedIssuer::self_signed(fields, key).unwrap(),
        }
    }

    #[test]
    fn a_chain_has_only_the_issuers_of_its_leaf_in_order() {
        let [root, stranger] = ["root", "stranger"].map(|name| issued(name, None));
        let [retired, current] = ["issuing"; 2].map(|name| issued(name, Some(&root)));
        let leaf = issued("leaf", Some(&current));
        let all = [&stranger, &root, &retired, &leaf, &current].map(|one| one.der().clone());
        assert_eq!(of(leaf.der(), &all), [&leaf, &current, &root].map(|one| one.der().clone()));
        assert_eq!(of(leaf.der(), &all[..3]), [leaf.der().clone()]);
    }
}
