"""The outbox table."""

from __future__ import annotations

import uuid
from datetime import datetime
from typing import ClassVar

from django.db import models


class OutboxRow(models.Model):
    """A request to start jobs. The row is deleted when the cluster has accepted it."""

    class State(models.TextChoices):
        PENDING = "pending"
        REFUSED = "refused"
        UNKNOWN = "unknown"

    id: models.BigAutoField[int, int] = models.BigAutoField(primary_key=True)
    idempotency_key: models.UUIDField[uuid.UUID, uuid.UUID] = models.UUIDField(default=uuid.uuid4)
    app: models.CharField[str, str] = models.CharField(max_length=128)
    task: models.TextField[str, str] = models.TextField()
    # JSON as text, because jsonb rewrites numbers and rejects \u0000.
    body: models.TextField[str, str] = models.TextField()
    state: models.CharField[str, str] = models.CharField(max_length=16, default="pending")
    error: models.TextField[str, str] = models.TextField(default="")
    created_at: models.DateTimeField[datetime, datetime] = models.DateTimeField(auto_now_add=True)
    # Grows with each change, so that a relay with an outdated copy changes and sends nothing.
    version: models.IntegerField[int, int] = models.IntegerField(default=0)

    # These are Unix times, because with USE_TZ = False a datetime is ambiguous for an hour each year.
    due_at: models.FloatField[float, float] = models.FloatField(default=0)
    # By the cluster's clock: the first and the last request that may have taken effect, or 0.
    first_sent_at: models.FloatField[float, float] = models.FloatField(default=0)
    last_sent_at: models.FloatField[float, float] = models.FloatField(default=0)

    objects: ClassVar[models.Manager[OutboxRow]] = models.Manager()

    class Meta:
        db_table = "escapement_outbox"
        indexes = (models.Index(fields=["state", "id"], name="escapement_outbox_state"),)

    def __str__(self) -> str:
        return f"outbox row {self.id} ({self.task})"
