"""`howbectl config`."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from h9s.cli.completion import complete_contexts
from h9s.cli.options import group, no_headers_option, pass_session
from h9s.cli.session import Session
from h9s.errors import CommandError, UsageError

if TYPE_CHECKING:
    from h9s.config import ClientConfig


@group("config")
def config_command() -> None:
    """Show the current configuration, and choose the cluster and namespace to work in.

    \b
    howbectl config set-context --current --namespace=shop
    howbectl config set-context prod --cluster=/srv/prod/howbectl.yaml
    howbectl config use-context prod
    """


@config_command.command("view")
@click.option("--raw", is_flag=True, help="Include the private key.")
@pass_session
def _view(session: Session, raw: bool) -> None:
    """Print the configuration, without the private key."""
    import yaml

    config = session.config
    document = {
        "servers": list(config.servers),
        "namespace": session.namespace,
        "ca": config.ca.decode() if raw else "DATA+OMITTED",
        "certificate": config.certificate.decode() if raw else "DATA+OMITTED",
        "key": config.key.decode() if raw else "REDACTED",
    }
    document |= {"login": list(config.login)} if config.login else {}
    click.echo(yaml.safe_dump(document, sort_keys=False), nl=False)


@config_command.command("path")
@pass_session
def _path(session: Session) -> None:
    """Print the path of the configuration file."""
    click.echo(str(session.find_config()))


@config_command.command("get-contexts")
@click.argument("names", nargs=-1, metavar="[NAME]...", shell_complete=complete_contexts)
@click.option("-o", "--output", type=click.Choice(["name"]), help="Print names only.")
@no_headers_option
@pass_session
def _get_contexts(session: Session, names: tuple[str, ...], output: str | None, no_headers: bool) -> None:
    """List the contexts. An asterisk marks the current one."""
    from h9s.cli import contexts
    from h9s.cli.printers.tables import align

    config = _load_config_file(session)
    shown = {name: contexts.find_context(config, name) for name in names or contexts.list_contexts(config)}
    if output:
        click.echo("".join(f"{name}\n" for name in shown), nl=False)
        return
    rows = [] if no_headers else [["CURRENT", "NAME", "CLUSTER", "NAMESPACE"]]
    for name, context in shown.items():
        star = "*" if name == contexts.current_context(config) else ""
        # A context without `config` is for the cluster of the configuration file itself.
        cluster = context.config or str(session.find_config())
        rows.append([star, name, cluster, context.namespace or ("" if context.config else config.namespace)])
    click.echo(align(rows), nl=False)


@config_command.command("current-context")
@pass_session
def _current_context(session: Session) -> None:
    """Print the current context's name."""
    from h9s.cli import contexts

    name = contexts.current_context(_load_config_file(session))
    if not name:
        raise CommandError("no context is in use")
    click.echo(name)


@config_command.command("use-context")
@click.argument("name", shell_complete=complete_contexts)
@pass_session
def _use_context(session: Session, name: str) -> None:
    """Switch to another context."""
    from dataclasses import replace

    from h9s.cli import contexts

    config = _load_config_file(session)
    contexts.find_context(config, name)
    if name != contexts.current_context(config):
        _save(session, replace(config, current_context=name))
    click.echo(f'Switched to context "{name}".')


@config_command.command("set-context")
@click.argument("name", required=False, shell_complete=complete_contexts)
@click.option("--current", "change_current", is_flag=True, help="Change the current context.")
@click.option(
    "--cluster", type=click.Path(exists=True, dir_okay=False), help="The howbectl.yaml of another cluster."
)
@pass_session
def _set_context(session: Session, name: str | None, change_current: bool, cluster: str | None) -> None:
    """Create or change a context. Use -n to set its namespace."""
    from pathlib import Path

    from h9s.cli import contexts

    if bool(name) == change_current:
        raise UsageError("specify a context, or use --current to change the current one")
    config = _load_config_file(session)
    name = name or contexts.current_context(config)
    if not name:
        raise CommandError("no context is in use: specify the one to change")
    known = name in contexts.list_contexts(config)
    changes = {}
    if session.explicit_namespace is not None:
        changes["namespace"] = session.explicit_namespace
    if cluster:
        changes["config"] = str(Path(cluster).resolve())
    _save(session, contexts.set_context(config, name, changes))
    click.echo(f'Context "{name}" {"modified" if known else "created"}.')


@config_command.command("delete-context")
@click.argument("name", shell_complete=complete_contexts)
@pass_session
def _delete_context(session: Session, name: str) -> None:
    """Delete a context."""
    from h9s.cli import contexts

    config = _load_config_file(session)
    _save(session, contexts.delete_context(config, name))
    if name == contexts.current_context(config):
        click.echo("Warning: that was the current context: choose another with use-context", err=True)
    click.echo(f"deleted context {name} from {session.find_config()}")


@config_command.command("rename-context")
@click.argument("old", shell_complete=complete_contexts)
@click.argument("new")
@pass_session
def _rename_context(session: Session, old: str, new: str) -> None:
    """Rename a context."""
    from h9s.cli import contexts

    _save(session, contexts.rename_context(_load_config_file(session), old, new))
    click.echo(f'Context "{old}" renamed to "{new}".')


def _load_config_file(session: Session) -> ClientConfig:
    """Load the configuration file itself, whatever context is in use."""
    from h9s.config import ClientConfig

    return ClientConfig.load(session.find_config())


def _save(session: Session, config: ClientConfig) -> None:
    path = session.find_config()
    try:
        config.save(path)
    except OSError as error:
        raise CommandError(f"cannot write {path}: {error.strerror}") from error
