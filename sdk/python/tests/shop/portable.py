"""Tasks of `django.tasks`, which know nothing of Escapement."""

import datetime

from django.tasks import task


@task
def add(a, b=0):
    return a + b


@task(takes_context=True)
async def flaky(context, failures):
    if context.attempt <= failures:
        raise KeyError(context.attempt)
    return context.task_result.id


@task
def encoded(text, encoding):
    return {b"texts": (text.encode(encoding), bytearray(b"a"))}


@task(queue_name="mail")
def nightly():
    return datetime.date(2030, 1, 2)


@task(backend="immediate")
def elsewhere(): ...
