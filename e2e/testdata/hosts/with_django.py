from contextlib import closing

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connections
from django.http import HttpResponse
from django.urls import path

from counter import LOCK, add

DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}}
settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="test", DATABASES=DATABASES, DEBUG_PROPAGATE_EXCEPTIONS=True)


@LOCK
def view(request):
    # If gevent patches threading after Django is imported, all greenlets would share the default connection.
    with closing(connections.create_connection("default")) as connection:
        connection.cursor().execute("SELECT 1")
    add()
    return HttpResponse()


urlpatterns = [path("0", view), path("1", view)]
application = get_wsgi_application()
