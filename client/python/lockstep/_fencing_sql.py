"""The SQL that checks fencing tokens in a database.

The files in sql/ are copies of those in client/fence, because a symbolic link would not survive a checkout on Windows
or a copy of this directory. e2e/clients_test.go checks that they match.
"""

from typing import Literal
lazy import importlib.resources


def fencing_sql(database: Literal["postgresql", "mysql"]) -> str:
    """Returns the script that creates the fencing table and routine. The MySQL one uses DELIMITER, so pipe it to `mysql`."""
    if database not in ("postgresql", "mysql"):
        raise ValueError(f'database is {database!r}: must be "postgresql" or "mysql"')
    return importlib.resources.read_text("lockstep", "sql", f"{database}.sql", encoding="utf-8")
