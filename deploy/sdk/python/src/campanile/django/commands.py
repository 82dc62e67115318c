"""Runs management commands as jobs."""

from __future__ import annotations

import inspect
import logging
import shlex
from collections.abc import Mapping
from dataclasses import dataclass
from difflib import get_close_matches
from typing import Any

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.core.management import BaseCommand, CommandError, call_command, get_commands, load_command_class

from ..application import Campanile
from ..fork import ExitInChild
from ..job import Job, Retry
from ..schedule import full_name
from .arguments import parse_without_effects
from .streams import streams_captured

logger = logging.getLogger("campanile")

MAX_DESCRIPTION = 200
"""Characters of a command line that the description of its schedule shows."""
TEMPORARY_FAILURE = 75
"""The exit code with which a command asks for a retry, `EX_TEMPFAIL` of `sysexits.h`."""


class DjangoCampanile(Campanile):
    """An application that can also schedule management commands."""

    def command(
        self,
        command: str,
        /,
        *arguments: object,
        cron: str | None = None,
        time_zone: str | None = None,
        name: str | None = None,
        more: Mapping[str, Any] | None = None,
        **options: Any,
    ) -> None:
        """Declares a job that runs `manage.py COMMAND ARGUMENTS…` in a thread of the worker.

        The job has the preset `cron`: a run starts at most once, unless the command exits with 75 or you set `retry`.
        What the command prints is the output of the run, and an exit code other than 0 fails it. `run`, `work` and
        `apply` refuse an unknown command and wrong arguments.

        Args:
            arguments: the words of the command line, such as `"--days=30"`. Other values are converted with `str`.
            time_zone: the time zone of `cron`. The default is the setting `TIME_ZONE`.
            name: the name of the schedule. The default is that of the command.
            options: the other parameters of `job`, such as `every` and `overlap`.
        """
        if not isinstance(command, str) or len(command.split()) != 1:
            example = 'app.command("purge", "--days=30", cron="0 3 * * *")'
            raise ValueError(f"{command!r} is not the name of a command; pass each word separately, as in {example}")
        if any(isinstance(argument, list | tuple) for argument in arguments):
            raise TypeError(f"an argument of the command {command} is a list; unpack it with `*`")
        if unknown := sorted(options.keys() - inspect.signature(self.job).parameters.keys()):
            remedy = f'pass an option of the command as a word, such as "--{unknown[0]}=…", and a field in `more`'
            raise TypeError(f"app.command has no parameter {unknown[0]}; {remedy}")
        line = CommandLine(command, tuple(map(str, arguments)))
        name = name or command
        if full_name(name, self.namespace) in self._names:
            raise ValueError(f'two jobs have the name {name}; give `{line}` another one with name="…"')
        if cron and time_zone is None:
            time_zone = settings.TIME_ZONE
        fields = {"preset": "cron", "description": str(line)[:MAX_DESCRIPTION], **(more or {})}
        self.job(cron=cron, time_zone=time_zone, name=name, more=fields, **options)(line)

    def _check_declared(self) -> None:
        super()._check_declared()
        # Not in `command`, because the module of a command can import the module that declares the jobs.
        for function in self._functions.values():
            if isinstance(function, CommandLine):
                function.check()


@dataclass(frozen=True)
class CommandLine:
    """A management command with its arguments. It is the function of its job."""

    command: str
    arguments: tuple[str, ...]

    def __str__(self) -> str:
        return shlex.join(["manage.py", self.command, *self.arguments])

    def __call__(self, job: Job) -> None:
        try:
            with streams_captured(job) as streams, ExitInChild():
                # The streams are passed too, so that `self.stdout` also works in threads of the command.
                call_command(self.command, *self.arguments, **streams)
        except CommandError as error:
            self._exit(job, error.returncode, f"{type(error).__name__}: {error}")
        except SystemExit as error:
            if isinstance(error.code, int | None):
                self._exit(job, error.code or 0, "")
            else:
                self._exit(job, 1, str(error.code))

    def check(self) -> None:
        """Raises `ImproperlyConfigured` if the command does not exist, or refuses its arguments."""
        commands = get_commands()
        if self.command not in commands:
            similar = "".join(f"write {match!r}, or " for match in get_close_matches(self.command, commands, 1))
            raise self._invalid(f"there is no such command; {similar}add its app to INSTALLED_APPS")
        source = commands[self.command]
        command = source if isinstance(source, BaseCommand) else load_command_class(source, self.command)
        try:
            options = parse_without_effects(command.create_parser("manage.py", self.command), self.arguments)
        except CommandError as error:
            raise self._invalid(f"{str(error).removeprefix('Error: ')}; see `manage.py help {self.command}`") from None
        except SystemExit:
            raise self._invalid("it exits while it reads its arguments; remove --help or --version") from None
        # Both would have no effect, so the command could work on the wrong database.
        if getattr(options, "settings", None) or getattr(options, "pythonpath", None):
            raise self._invalid("it uses the settings of the worker; move --settings and --pythonpath to the worker")

    def _invalid(self, problem: str) -> Exception:
        error: Exception = ImproperlyConfigured(f"cannot schedule `{self}`: {problem}")
        return error

    def _exit(self, job: Job, code: int, message: str) -> None:
        """Prints the message without a traceback, as `manage.py` does, and fails the attempt unless the code is 0."""
        if message:
            job.log(message)
        if code == 0:
            return
        reason = f"exit code {code}: {message}" if message else f"exit code {code}"
        logger.error("%s %s, attempt %d: the command has failed with %s", job.schedule, job.firing, job.attempt, reason)
        # `Failed` would also end a job that has `retry`. Only a delay gives one without it another attempt.
        raise Retry(reason, 0 if code == TEMPORARY_FAILURE else None)
