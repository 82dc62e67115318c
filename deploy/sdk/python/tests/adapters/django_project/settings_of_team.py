"""What the test bed appends to the settings that Django generates. `SIDE` selects the database and the broker."""

import os

import sentry_sdk
from celery.schedules import crontab
from sentry_sdk.integrations.celery import CeleryIntegration

SIDE, REDIS = os.environ["SIDE"], f"{os.environ['REDIS_URL']}/{os.environ['SIDE']}"
RARE = crontab(0, 0, day_of_month=29, month_of_year=2)

DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": f"shop{SIDE}",
        "USER": "shop",
        "HOST": "127.0.0.1",
        "PORT": os.environ["PGPORT"],
    }
}

CELERY_BROKER_URL = REDIS
CELERY_RESULT_BACKEND = "django-db"
CELERY_ONCE = {"backend": "celery_once.backends.Redis", "settings": {"url": REDIS, "default_timeout": 10}}
CELERY_BEAT_SCHEDULER = os.environ["SCHEDULER"]
CELERY_BEAT_SCHEDULE = {
    "code": {"task": "mark", "schedule": int(os.environ["PERIOD"]), "args": ["code"]},
    "exclusive": {"task": "exclusive", "schedule": int(os.environ["PERIOD"])},
    "monitored": {"task": "mark", "schedule": crontab(), "args": ["monitored"]},
    "yearly": {"task": "mark", "schedule": RARE, "args": ["yearly"]},
    "unserved": {"task": "mark", "schedule": RARE, "args": ["unserved"], "options": {"queue": "without-worker"}},
}
if os.environ.get("VERSION") == "2":
    CELERY_BEAT_SCHEDULE["added"] = {"task": "mark", "schedule": int(os.environ["PERIOD"]), "args": ["added"]}

sentry_sdk.init(
    f"{os.environ['SENTRY_URL']}/{SIDE}",
    integrations=[CeleryIntegration(monitor_beat_tasks=True)],
    auto_enabling_integrations=False,
)
