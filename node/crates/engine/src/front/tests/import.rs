//! Tests that only an authenticated superuser can import znodes.

use super::*;
use crate::front::SuperuserToken;

const SECRET: [u8; 16] = [5; 16];

fn import(node: &mut Node, client: Client) -> i32 {
    node.call(client, &request(1, ops::IMPORT, &1_u64.to_be_bytes())).error
}

#[test]
fn ordinary_clients_cannot_import_even_if_acls_are_skipped() {
    for skip_acl in [false, true] {
        let super_digest = DigestAlgorithm::SHA1.id_of("super:secret");
        let mut node = Node::with(Config { super_digest, skip_acl, ..config() });
        node.front.set_superuser_token(SuperuserToken { secret: SECRET, file: "/f".into() });
        for (scheme, credentials, expected) in [
            ("digest", &b"super:guess"[..], ErrorCode::NO_AUTH.0),
            ("digest", b"super:secret", OK),
            ("token", &SECRET, OK),
        ] {
            let client = node.client();
            assert_eq!(import(&mut node, client), ErrorCode::NO_AUTH.0);
            assert_eq!(node.call(client, &auth(scheme, credentials)).error, OK);
            let status = node.call(client, &request(1, ops::IMPORT_STATUS, &[])).body;
            assert_eq!(status[0] == 1, expected == OK);
            assert_eq!(import(&mut node, client), expected);
        }
    }
}

#[test]
fn wrong_import_token_fails_authentication() {
    let token = SuperuserToken { secret: SECRET, file: String::new() };
    for superuser_token in [None, Some(token)] {
        let mut node = Node::with(Config { superuser_token, ..config() });
        for guess in [&[][..], &[0; 16], &SECRET[1..], &[5; 17]] {
            let client = node.client();
            assert_eq!(node.call(client, &auth("token", guess)).error, ErrorCode::AUTH_FAILED.0);
        }
    }
}

#[test]
fn only_the_import_token_is_exempt_from_required_auth_schemes() {
    let super_digest = DigestAlgorithm::SHA1.id_of("super:secret");
    let required_schemes = vec!["sasl".into()];
    let mut node =
        Node::with(Config { super_digest, required_schemes, skip_acl: true, ..config() });
    node.front.set_superuser_token(SuperuserToken { secret: SECRET, file: "/f".into() });
    let rejected = ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH.0;
    let anonymous = node.client();
    assert_eq!(import(&mut node, anonymous), rejected);
    for (scheme, credentials, expected) in
        [("digest", &b"super:secret"[..], rejected), ("token", &SECRET, OK)]
    {
        let client = node.client();
        assert_eq!(node.call(client, &auth(scheme, credentials)).error, OK);
        assert_eq!(import(&mut node, client), expected);
    }
}

#[test]
fn only_a_superusers_import_may_exceed_the_frame_limit() {
    let large = vec![0; 6000];
    for (is_superuser, frame, stays_open) in [
        (true, request(1, ops::IMPORT, &large), true),
        (false, request(1, ops::IMPORT, &large), false),
        (true, set(1, "/", &large), false),
    ] {
        let mut node = Node::with(Config { frame_bytes_max: 5000, ..config() });
        node.front.allow_large_writes(100_000);
        node.front.set_superuser_token(SuperuserToken { secret: SECRET, file: "/f".into() });
        let client = node.client();
        if is_superuser {
            assert_eq!(node.call(client, &auth("token", &SECRET)).error, OK);
        }
        node.feed(client.conn, &frame);
        assert_eq!(!node.actions().contains(&(client.conn, Action::Close)), stays_open);
    }
}
