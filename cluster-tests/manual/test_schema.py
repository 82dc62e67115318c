"""Checks the JSON Schema of schedule files with an independent validator. `.ci/lint` runs this.

The tests of `node` keep the committed schema and the golden files of the importers equal to what the binary prints.
"""

import json
import re
import unittest
from pathlib import Path

import jsonschema
from ruamel.yaml import YAML

ROOT = Path(__file__).parents[2]
SCHEMA = json.loads((ROOT / "docs/reference/schedule.schema.json").read_text())
VALIDATOR = jsonschema.Draft7Validator(SCHEMA)
MINIMAL = {"name": "a", "specs": [{"cron": "@daily"}], "target": {"command": {"run": "true"}}}


def documents(text):
    """Reads YAML 1.2 as editors do, for which a date is a string."""
    yaml = YAML(typ="safe", pure=True)
    yaml.constructor.add_constructor("tag:yaml.org,2002:timestamp", lambda _, node: node.value)
    return list(yaml.load_all(text))


def examples():
    for page in [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]:
        for block in re.findall(r"(?ms)^ *```yaml\n(.*?)^ *```", page.read_text()):
            # The configuration of Prometheus is the only other kind of YAML in the manual.
            if "scrape_configs:" not in block:
                yield from ((page.name, document) for document in documents(block))


def imports():
    for file in sorted((ROOT / "node/cli/tests/data").glob("*.imported")):
        output = file.read_text().split("=== standard error ===")[0]
        yield from ((file.name, document) for document in documents(output))


def errors(document):
    return [f"{error.json_path}: {error.message}" for error in VALIDATOR.iter_errors(document)]


def misspellings(value, parent=None):
    """Yields a copy of a value for each of its fields, in which that field has one more letter."""
    if isinstance(value, list):
        for index, item in enumerate(value):
            yield from ([*value[:index], wrong, *value[index + 1 :]] for wrong in misspellings(item))
    # Users choose the keys of these.
    elif isinstance(value, dict) and not re.search("labels|env|headers|payload|secrets", parent or ""):
        for key, inner in value.items():
            yield {name + "x" * (name == key): item for name, item in value.items()}
            yield from ({**value, key: wrong} for wrong in misspellings(inner, key))


class Schema(unittest.TestCase):
    def test_it_is_a_valid_schema(self):
        jsonschema.Draft7Validator.check_schema(SCHEMA)

    def test_it_accepts_every_example_of_the_manual(self):
        found = list(examples())
        self.assertGreater(len(found), 15)
        for page, document in found:
            self.assertEqual(errors(document), [], f"{page}: {document}")

    def test_it_accepts_the_output_of_every_importer(self):
        found = list(imports())
        formats = {file.split(".")[0] for file, _ in found}
        self.assertEqual(formats, {"crontab", "dkron", "k8s", "machine", "systemd"})
        for file, document in found:
            self.assertEqual(errors(document), [], f"{file}: {document}")

    def test_it_accepts_each_form_of_a_file_and_each_shorthand(self):
        secret = {"secret": "key"}
        shorthands = {
            "name": "shop/a",
            "automatic_backfill": True,
            "catch_up": {"mode": "all"},
            "retry": {"initial": "5s"},
            "target": {"command": {"run": "true", "env": {"A": secret}, "env_file": "/etc/a"}},
            "on_failure": [{"webhook": {"url": "https://example.com", "headers": {"a": secret}}}],
            "on_success": [{"schedule": "b"}],
            "notify": {"slack": secret, "pagerduty": secret, "webhook": secret},
        }
        response = json.loads((ROOT / "node/server/tests/http_api/schedule.json").read_text())
        for document in [None, [MINIMAL], {"items": [MINIMAL]}, {**MINIMAL, **shorthands}, response]:
            self.assertEqual(errors(document), [], document)

    def test_it_rejects_a_misspelled_field_at_any_depth(self):
        for page, document in [*examples(), ("list", [MINIMAL]), ("items", {"items": [MINIMAL]})]:
            for wrong in misspellings(document):
                self.assertFalse(VALIDATOR.is_valid(wrong), f"{page}: {wrong}")

    def test_it_rejects_two_targets_without_hiding_their_completions(self):
        self.assertNotIn("maxProperties", SCHEMA["definitions"]["Target"])
        target = {**MINIMAL["target"], "webhook": {"url": "https://example.com"}}
        self.assertFalse(VALIDATOR.is_valid({**MINIMAL, "target": target}))

    def test_it_rejects_wrong_values(self):
        for fields in [{"overlap": "forbid"}, {"jitter": "5 minutes"}, {"target": {}}, {"specs": None}]:
            self.assertFalse(VALIDATOR.is_valid({**MINIMAL, **fields}), fields)


if __name__ == "__main__":
    unittest.main()
