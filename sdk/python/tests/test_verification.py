"""Verifies what a real cluster sends."""

import time

import pytest

from escapement import IdTokenVerifier, VerificationError, verify_notification
from waiting import SECONDS_MAX, ended

UNPADDED = "whsec_" + "abcd" * 8 + "abc"


def test_an_id_token_is_valid_only_for_its_audience_tenant_issuer_and_time(client, cluster, server):
    action = {"type": "http", "url": server.url, "headers": {"Authorization": "Bearer {{id_token:billing}}"}}
    task = client.create_task({"name": "call", "trigger": {"type": "manual"}, "action": action})
    execution = client.run_task(task["id"])
    headers, _ = server.requests.get(timeout=SECONDS_MAX)
    ended(client, execution["id"])
    token, expected = headers["Authorization"], {"issuer": cluster.addresses, "audience": "billing", "tenant": "acme"}
    verifier = IdTokenVerifier(**expected)
    claims = verifier.verify(token)
    assert claims["execution_id"] == execution["id"]
    assert claims["fencing_token"] == int(headers["Escapement-Fencing-Token"])

    others = [address for address in cluster.addresses if address != claims["iss"]]
    for name, value in {"audience": "mail", "tenant": "other", "issuer": others, "leeway": -600}.items():
        with pytest.raises(VerificationError):
            IdTokenVerifier(**expected | {name: value}).verify(token)
    for damaged in (None, "text", token[:-10] + "A" * 10, token.rpartition(".")[0] + "."):
        with pytest.raises(VerificationError):
            verifier.verify(damaged)


@pytest.mark.parametrize("secret", ["whsec_" + "abcd" * 8, UNPADDED, "a secret that is not Base64"])
def test_a_notification_is_valid_only_unchanged_and_fresh(client, server, secret, monkeypatch):
    client.put_notification("signed", {"channel": {"type": "webhook", "url": server.url, "secret": secret}})
    client.test_notification("signed")
    client.delete_notification("signed")
    headers, body = server.requests.get(timeout=SECONDS_MAX)
    assert verify_notification(body, headers, secret)["source"] == "/tenants/acme/notifications/signed"
    signatures = f"v1,other {headers['webhook-signature']}"
    assert verify_notification(body, {**headers, "webhook-signature": signatures}, secret)
    for arguments in ((body + b" ", headers, secret), (body, headers, "another"), (body, {}, secret)):
        with pytest.raises(VerificationError):
            verify_notification(*arguments)
    monkeypatch.setattr(time, "time", lambda: int(headers["webhook-timestamp"]) + 301)
    with pytest.raises(VerificationError, match="webhook-timestamp"):
        verify_notification(body, headers, secret)
