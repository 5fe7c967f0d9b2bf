use kafka_protocol::messages::{SaslAuthenticateResponse, SaslHandshakeResponse};

use super::*;

fn talk(mechanism: Mechanism, user: &str, nonce: &str) -> Talk {
    let login = Login::Password { mechanism, user: user.to_owned(), password: "pencil".into() };
    Talk { nonce: nonce.to_owned(), step: Step::First, ..Talk::new(&login) }
}

fn said(talk: &Talk) -> String {
    let Request::SaslAuthenticate(request) = talk.question().1 else { panic!("another question") };
    String::from_utf8(request.auth_bytes.to_vec()).expect("text")
}

fn answer(text: &str) -> Response {
    let bytes = Bytes::copy_from_slice(text.as_bytes());
    Response::SaslAuthenticate(SaslAuthenticateResponse::default().with_auth_bytes(bytes))
}

/// Replays the example exchange of RFC 7677, section 3.
#[test]
fn scram_is_the_rfc_s() {
    let mut talk = talk(Mechanism::ScramSha256, "user", "rOprNGfwEbeRWgbNEkqO");
    assert_eq!(said(&talk), "n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
    let first = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,\
                 i=4096";
    assert_eq!(talk.answered(answer(first)), Ok(false));
    assert_eq!(
        said(&talk),
        "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
         p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
    );
    let last = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";
    assert_eq!(talk.clone().answered(answer(last)), Ok(true));
    let imposter = talk.answered(answer("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G5="));
    assert!(matches!(imposter, Err(LoginError::Malformed(_))), "{imposter:?}");
}

#[test]
fn a_broker_that_breaks_the_rules_gets_no_proof() {
    for (first, why) in [
        ("r=mine,s=QQ==,i=4096", "nonce"),
        ("r=other-1,s=QQ==,i=4096", "nonce"),
        ("r=mine-1,s=?,i=4096", "salt"),
        ("r=mine-1,s=QQ==,i=1", "iteration count"),
        ("r=mine-1,s=QQ==,i=4000000000", "iteration count"),
        ("", "nonce"),
    ] {
        let refused = talk(Mechanism::ScramSha512, "u", "mine").answered(answer(first));
        let Err(error) = refused else { panic!("{first} is taken") };
        assert!(error.to_string().contains(why), "{first}: {error}");
    }
}

#[test]
fn users_may_have_any_name_and_passwords_are_shown_nowhere() {
    assert_eq!(said(&talk(Mechanism::ScramSha256, "a=b,c", "1")), "n,,n=a=3Db=2Cc,r=1");
    let plain = talk(Mechanism::Plain, "user", "1");
    assert_eq!(said(&plain), "\0user\0pencil");
    assert!(!format!("{plain:?} {:?}", plain.login).contains("pencil"));
}

#[test]
fn refusals_are_told_in_the_broker_s_words() {
    let mut talk = talk(Mechanism::Plain, "user", "1");
    let known = vec![StrBytes::from_static_str("GSSAPI")];
    let handshake = SaslHandshakeResponse::default().with_error_code(33).with_mechanisms(known);
    let error = talk.answered(Response::SaslHandshake(handshake)).expect_err("a refusal");
    assert_eq!(
        error.to_string(),
        "SASL mechanism PLAIN is not enabled on this listener: it offers GSSAPI"
    );
    let refusal = SaslAuthenticateResponse::default()
        .with_error_code(58)
        .with_error_message(Some(StrBytes::from_static_str("Invalid username or password")));
    let error = talk.answered(Response::SaslAuthenticate(refusal)).expect_err("a refusal");
    assert_eq!(
        error.to_string(),
        "user user is refused: SASL_AUTHENTICATION_FAILED: Invalid username or password"
    );
}
