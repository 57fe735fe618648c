"""The versions of the shop's application, and its Compose file.

Version N has N migrations. Each one after the first adds a column, which earlier versions do not mind. A
broken version has one more, which renames a column that all versions need, and then fails.
"""

from __future__ import annotations

from collections.abc import Mapping

import yaml

from cluster.lab.bare import postgres
from cluster.registry import Registry
from cluster.shop import images

STACK, CLAIM = "shop", "db-data"
#: How the log ends when the broken migration fails: at its first try, and at each later one.
MIGRATION_ERRORS = ("division by zero", 'column "number" does not exist')
#: What PostgreSQL says about the files of another major version.
VERSION_ERROR = "database files are incompatible with server"

_SERVE = """\
import os, random, signal

import django
from django.conf import settings
from django.core.management import call_command
from django.core.servers import basehttp
from django.core.wsgi import get_wsgi_application
from django.db import transaction
from django.db.models import F
from django.http import HttpResponse
from django.urls import path

signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
database = {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "USER": "postgres", "HOST": "db"}
database |= {"PASSWORD": os.environ["DB_PASSWORD"], "CONN_MAX_AGE": None}
# A database whose machine has lost its power closes no connection.
database["OPTIONS"] = {"connect_timeout": 3, "tcp_user_timeout": 10000}
settings.configure(
    ALLOWED_HOSTS=["*"], DATABASES={"default": database}, INSTALLED_APPS=["shop"], ROOT_URLCONF=__name__,
    SECRET_KEY="laboratory", TIME_ZONE="UTC", USE_I18N=False, LOGGING_CONFIG=None,
)
django.setup()
from shop.models import Order, Product

VERSION = open("/app/version").read()


def answer(text):
    return HttpResponse(text, headers={"Content-Length": len(text)})


def health(request):
    Order.objects.first()
    return answer(VERSION)


def orders(request, customer):
    numbers = Order.objects.filter(customer=customer).values_list("number", flat=True)
    return answer(" ".join(map(str, numbers)))


@transaction.atomic
def order(request, customer, number):
    Order.objects.create(customer=customer, number=number)
    # So the writes are spread over the whole database.
    if last := Product.objects.values_list("id", flat=True).last():
        Product.objects.filter(id=random.randint(1, last)).update(sold=F("sold") + 1)
    return answer(VERSION)


urlpatterns = [
    path("health", health), path("orders/<customer>", orders), path("orders/<customer>/<int:number>", order)
]
call_command("migrate")
Order.objects.first()
basehttp.WSGIRequestHandler.disable_nagle_algorithm = True
basehttp.WSGIRequestHandler.log_message = lambda *_: None
basehttp.run("0.0.0.0", 8000, get_wsgi_application(), threading=True)
"""
_MODELS = """\
from django.db import models


class Product(models.Model):
    id = models.BigAutoField(primary_key=True)
    sold = models.IntegerField()
    description = models.TextField()


class Order(models.Model):
    id = models.BigAutoField(primary_key=True)
    customer = models.TextField()
    number = models.BigIntegerField()
"""
_FIRST_OPERATIONS = """
    migrations.CreateModel("Product", [
        ("id", models.BigAutoField(primary_key=True)),
        ("sold", models.IntegerField()),
        ("description", models.TextField()),
    ]),
    migrations.CreateModel("Order", [
        ("id", models.BigAutoField(primary_key=True)),
        ("customer", models.TextField()),
        ("number", models.BigIntegerField()),
    ]),
"""
_BROKEN_OPERATIONS = """
    migrations.RenameField("Order", "number", "serial"),
    migrations.RunSQL("SELECT 1 / 0"),
"""


def publish_application(registry: Registry, version: int, *, broken: bool = False) -> str:
    """Publish a version of the application, and return its image."""
    tag = f"{version}-broken" if broken else str(version)
    files = {"serve.py": _SERVE, "version": tag, "shop/__init__.py": "", "shop/models.py": _MODELS}
    files["shop/migrations/__init__.py"] = ""
    files["shop/migrations/step1.py"] = _migration(1, _FIRST_OPERATIONS)
    for number in range(2, version + 1):
        column = f'migrations.AddField("Order", "note{number}", models.TextField(null=True))'
        files[f"shop/migrations/step{number}.py"] = _migration(number, column)
        files["shop/models.py"] += f"    note{number} = models.TextField(null=True)\n"
    if broken:
        files[f"shop/migrations/step{version + 1}.py"] = _migration(
            version + 1, _BROKEN_OPERATIONS, atomic=False
        )
    layer = {f"app/{path}": text.encode() for path, text in files.items()}
    return registry.publish(f"shop/web:{tag}", images.provide_django(), files=layer)


def publish_database(registry: Registry, build: int) -> str:
    """Publish Debian's PostgreSQL, and return its image. Two builds differ in one file, and can read each
    other's data."""
    files = {"build": str(build).encode()}
    return registry.publish(f"shop/db:build-{build}", images.provide_postgres(), files=files)


def publish_next_major_database(registry: Registry) -> str:
    """Publish a PostgreSQL that refuses the files of Debian's, and return its image."""
    return registry.publish(f"shop/db:{images.NEXT_MAJOR}", images.provide_next_postgres())


def compose_file(
    web: str, db: str, *, port: int, update: Mapping[str, object], db_port: int = 0, size: str = "1g"
) -> str:
    """Return the file for these images. `update` is its `x-h9s-update`. The site is published at `port`, and
    the database at `db_port` if that is given. `size` is that of a replicated volume."""
    checks = {"interval": "5s", "timeout": "10s", "start_period": "2m"}
    database = {
        "image": db,
        "restart": "unless-stopped",
        # Without TZ, initdb searches all time zones, which takes a guest seconds.
        "environment": {"POSTGRES_PASSWORD": postgres.PASSWORD, "TZ": "UTC"},
        # The official image says this itself. With SIGTERM, PostgreSQL waits for its clients.
        "stop_signal": "SIGINT",
        "volumes": [f"{CLAIM}:/var/lib/postgresql/data"],
        "healthcheck": {"test": ["CMD", "pg_isready", "-h", "127.0.0.1"], **checks},
    }
    if db_port:
        database["ports"] = [f"{db_port}:{postgres.PORT}"]
    application = {
        "image": web,
        "restart": "unless-stopped",
        "environment": {"DB_PASSWORD": postgres.PASSWORD},
        "ports": [f"{port}:8000"],
        "depends_on": {"db": {"condition": "service_healthy"}},
        "healthcheck": {"test": ["CMD", "wget", "-qO-", "http://127.0.0.1:8000/health"], **checks},
    }
    return yaml.safe_dump(
        {
            "x-h9s-update": dict(update),
            "services": {"db": database, "web": application},
            "volumes": {CLAIM: {"x-h9s-size": size}},
        }
    )


def _migration(number: int, operations: str, *, atomic: bool = True) -> str:
    dependencies = [("shop", f"step{number - 1}")] if number > 1 else []
    return f"""\
from django.db import migrations, models


class Migration(migrations.Migration):
    atomic = {atomic}
    dependencies = {dependencies}
    operations = [{operations}]
"""
