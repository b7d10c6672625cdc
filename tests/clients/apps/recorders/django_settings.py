"""Settings for Django's own suite. The server is the one that libpq's variables name; Django
creates its test databases there.
"""

import os

DATABASES = {
    alias: {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": os.environ["PGHOST"],
        "PORT": os.environ["PGPORT"],
        "USER": os.environ["PGUSER"],
        "NAME": os.environ["PGDATABASE"] + suffix,
    }
    for alias, suffix in (("default", ""), ("other", "_other"))
}
TEST_RUNNER = "django_recorder.RecordingRunner"
SECRET_KEY = "not a secret"
# The tests are written for these values.
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
USE_TZ = False
