"""The namespaces in which the workers of an application ask for firings."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from .client import ApiError

ALL = "*"
MAX_NAMESPACES = 32
"""Namespaces that a request can name. A worker with more gets the firings of all that its token has."""


class ServedNamespaces:
    """Those that the user lists, or else the application's own. The node adds the schedules that these own."""

    def __init__(self, listed: Sequence[str], default: str, declared: Collection[str]) -> None:
        self._listed = listed
        own = [sorted({default, *declared}), sorted(declared), []]
        self._choices = [names for names in own if len(names) <= MAX_NAMESPACES]
        self.preferences = [] if listed else ["include-owned"]

    def names(self) -> Sequence[str]:
        """Returns the namespaces for the next request. Without any, the token decides."""
        if ALL in self._listed:
            return []
        return self._listed or self._choices[0]

    def fall_back(self, refused: Sequence[str], error: ApiError) -> bool:
        """Returns true if a request with other namespaces can succeed after this error."""
        if self._listed or not refused or error.status != 403:
            return False
        # A token for some namespaces can lack the default one, or those that other processes serve.
        self._choices = [names for names in self._choices if len(names) < len(refused)]
        return True
