"""Reads the `ESCAPEMENT_*` settings."""

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.db import DEFAULT_DB_ALIAS
from django.utils.module_loading import import_string

from .._app import App


def names_in(setting: str) -> list[str]:
    value = getattr(settings, setting, [])
    names = list(value) if isinstance(value, list | tuple) else [value]
    if not all(isinstance(name, str) for name in names):
        raise ImproperlyConfigured(f"{setting} must be a string or a list of strings")
    return names


def configured_apps() -> dict[str, App]:
    apps: dict[str, App] = {}
    for path in names_in("ESCAPEMENT_APP"):
        try:
            app = import_string(path)
        except ImportError as error:
            raise ImproperlyConfigured(f"cannot import ESCAPEMENT_APP {path}: {error}") from error
        if not isinstance(app, App) or app.name in apps:
            raise ImproperlyConfigured(f"ESCAPEMENT_APP: {path} must be an escapement.App with a name of its own")
        apps[app.name] = app
    if not apps:
        raise ImproperlyConfigured('set ESCAPEMENT_APP to the path of your escapement.App, such as "shop.jobs.app"')
    return apps


def outbox_databases() -> list[str]:
    aliases = names_in("ESCAPEMENT_DATABASES") or [DEFAULT_DB_ALIAS]
    if unknown := set(aliases) - settings.DATABASES.keys():
        raise ImproperlyConfigured(f"ESCAPEMENT_DATABASES: {min(unknown)} is not in DATABASES")
    return aliases
