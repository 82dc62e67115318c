"""Runs each case for each language. Cases mostly wait, so they run side by side, and pytest reports in order."""

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

pytest.register_assert_rewrite("case", "drivers", "traffic")

from case import Case, Shared  # noqa: E402
from drivers import ADAPTERS, CAPABILITIES, LANGUAGES, Missing  # noqa: E402

THREADS = 16
ADAPTER_THREADS = 6
"""More Java programs that start together would delay the short leases of the others."""
RESULT = pytest.StashKey()


def pytest_addoption(parser):
    parser.addoption("--adapters", action="store_true", help="test the starter for Spring Boot in place of the SDKs")


def pytest_generate_tests(metafunc):
    if metafunc.config.getoption("adapters"):
        metafunc.parametrize("case", [(adapter, "node") for adapter in ADAPTERS], ids="-".join)
        return
    pairs = [(language, "node") for language in LANGUAGES]
    if mark := metafunc.definition.get_closest_marker("test_mode"):
        pairs += [(language, "memory") for language in mark.args or LANGUAGES]
    metafunc.parametrize("case", pairs, ids="-".join)


def pytest_collection_modifyitems(items):
    def is_expressible(item):
        language = item.callspec.params["case"][0]
        needs = {capability for mark in item.iter_markers("needs") for capability in mark.args}
        assert needs <= CAPABILITIES.keys(), f"{item.name} needs an unknown capability"
        if needs and language in ADAPTERS:
            return False
        return all(language in mark.args for mark in item.iter_markers("only"))

    items[:] = filter(is_expressible, items)


@pytest.fixture(scope="session", autouse=True)
def start_all(request, tmp_path_factory):
    size = ADAPTER_THREADS if request.config.getoption("adapters") else THREADS
    # The processes end first. Without them, threads that still wait fail.
    with ThreadPoolExecutor(size) as threads, ExitStack() as clean_up:
        shared = Shared(tmp_path_factory.mktemp("conformance"), clean_up)
        for item in request.session.items:
            item.stash[RESULT] = threads.submit(run, item, shared)
        yield
        threads.shutdown(wait=False, cancel_futures=True)


def run(item, shared):
    language, mode = item.callspec.params["case"]
    with Case(shared, language, mode == "memory") as case:
        try:
            item.function(**item.callspec.params | {"case": case})
        except BaseException:
            for log in {driver.log for driver in case.drivers}:
                item.add_report_section("call", str(log), log.read_text(errors="replace")[-2000:])
            raise


def pytest_pyfunc_call(pyfuncitem):
    result = pyfuncitem.stash[RESULT]
    if isinstance(missing := result.exception(), Missing):
        text = f"the SDK for {pyfuncitem.callspec.params['case'][0]} is NOT tested: {missing}"
        if os.environ.get("CI"):
            pytest.fail(text, pytrace=False)
        pytest.skip(text)
    result.result()
    return True
