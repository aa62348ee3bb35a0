"""Creates the outbox table."""

import uuid

from django.db import migrations, models


class Migration(migrations.Migration):
    initial = True
    operations = (
        migrations.CreateModel(
            name="OutboxRow",
            fields=[
                ("id", models.BigAutoField(primary_key=True, serialize=False)),
                ("idempotency_key", models.UUIDField(default=uuid.uuid4)),
                ("app", models.CharField(max_length=128)),
                ("task", models.TextField()),
                ("body", models.TextField()),
                ("state", models.CharField(default="pending", max_length=16)),
                ("error", models.TextField(default="")),
                ("created_at", models.DateTimeField(auto_now_add=True)),
                ("version", models.IntegerField(default=0)),
                ("due_at", models.FloatField(default=0)),
                ("first_sent_at", models.FloatField(default=0)),
                ("last_sent_at", models.FloatField(default=0)),
            ],
            options={
                "db_table": "escapement_outbox",
                "indexes": [models.Index(fields=["state", "id"], name="escapement_outbox_state")],
            },
        ),
    )
