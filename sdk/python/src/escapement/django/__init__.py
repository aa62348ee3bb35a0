"""A Django application: task discovery, connections, a management command and a transactional outbox.

The manual is docs/guides/django.md.
"""
