"""Connects the configured apps to Django when it starts."""

import functools
from importlib import import_module

from django.apps import AppConfig
from django.db.backends.signals import connection_created
from django.utils.module_loading import autodiscover_modules

from ._connections import around_job, close_all, on_connection_created
from ._settings import configured_apps, names_in


class EscapementConfig(AppConfig):
    name = "escapement.django"
    label = "escapement"
    verbose_name = "Escapement"

    def ready(self) -> None:
        connection_created.connect(on_connection_created)
        for app in configured_apps().values():
            # Tests that change INSTALLED_APPS call this again.
            if close_all not in app._hooks.before_fork:
                app._hooks.before_fork.append(close_all)
                # Outermost, because the application's middleware and hooks may use the database too.
                app._hooks.middleware.insert(0, functools.partial(around_job, app))
                app._hooks.process_stop.insert(0, close_all)

        autodiscover_modules("tasks")
        for module in names_in("ESCAPEMENT_IMPORTS"):
            import_module(module)
