"""What to do about the mistakes that end beat."""

from __future__ import annotations

from ..application import Campanile
from ..client import ApiError

FILES_REMEDY = "check the files in CAMPANILE_TOKEN_FILE, CAMPANILE_CA_FILE, CAMPANILE_CERT_FILE and CAMPANILE_KEY_FILE"


def describe_rejection(error: ApiError, application: Campanile) -> str:
    """Names all that the token needs, because the cluster reports only the first permission that is missing."""
    if error.status not in (401, 403):
        return str(error)
    name, namespace = application.name, application.namespace
    create = f"campanile token create {name} --scope write,worker:{name} --namespace {namespace}"
    remedy = f"save the output of `{create}` in the file that CAMPANILE_TOKEN_FILE names"
    if error.status == 403:
        remedy += ", or set campanile_namespace if your token is for another namespace"
    return f"{error}; {remedy}"
