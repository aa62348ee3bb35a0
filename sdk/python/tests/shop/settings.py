import os

INSTALLED_APPS = ["escapement.django", "shop"]
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": os.environ["SHOP_DATABASE"],
        "NAME": "postgres",
        "USER": "postgres",
        "CONN_MAX_AGE": None,
        "CONN_HEALTH_CHECKS": True,
    },
    "other": {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["SHOP_DATABASE"] + "/other.db"},
}
TIME_ZONE = "UTC"
ESCAPEMENT_APP = "shop.app"
ESCAPEMENT_DATABASES = ["default", "other"]
