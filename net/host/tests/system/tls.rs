//! Mutual TLS between hosts.

use crate::cluster::{Cluster, INITIAL};
use holdfast_host::{MembershipOutcome, MembershipRequest};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use std::error::Error;
use std::fs;
use std::time::Duration;

type Authority = CertifiedIssuer<'static, KeyPair>;

fn authority() -> Result<Authority, rcgen::Error> {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "test authority");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate()?)
}

/// Starts a member with a certificate from `issuer`.
async fn start(
    cluster: &mut Cluster,
    name: &'static str,
    issuer: &Authority,
) -> Result<(), Box<dyn Error>> {
    let key_pair = KeyPair::generate()?;
    let mut params = CertificateParams::new([cluster.addresses[name].ip().to_string()])?;
    params.distinguished_name.push(DnType::CommonName, name);
    let [ca, cert, key] =
        ["ca", "crt", "key"].map(|suffix| cluster.root.path().join(format!("{name}.{suffix}")));
    fs::write(&ca, issuer.pem())?;
    fs::write(&cert, params.signed_by(&key_pair, issuer)?.pem())?;
    fs::write(&key, key_pair.serialize_pem())?;
    cluster.start_with(name, |builder| builder.tls(ca, cert, key)).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hosts_replicate_over_tls_and_a_join_needs_a_certificate() {
    let (mut cluster, ca) = (Cluster::new(), authority().unwrap());
    for name in INITIAL {
        start(&mut cluster, name, &ca).await.unwrap();
    }
    cluster.ready().await;
    cluster.push("n1", 1).await;
    assert_eq!(cluster.list("n3").await, [1]);

    cluster.start("n4").await;
    cluster.transfer("n1").await;
    let join = MembershipRequest::Join { name: "n4".into(), votes: true };
    let outcome = cluster.host("n1").change_members(join.clone(), Duration::from_secs(1)).await;
    assert!(!matches!(outcome, MembershipOutcome::Done { .. }), "{outcome:?}");
    cluster.stop("n4").await;

    start(&mut cluster, "n4", &ca).await.unwrap();
    cluster.change_members(join).await;
    assert_eq!(cluster.list("n4").await, [1]);
    cluster.stop_all().await;
}
