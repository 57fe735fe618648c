"""Converts a stack's project. Deploys, dry runs, plans, `--print` and `stack check` all come through here."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from h9s._pb.config_pb2 import Secret
from h9s._pb.stack_history_pb2 import RevisionContent
from h9s.api.objects import object_name
from h9s.api.volumes import host_folders
from h9s.api.workloads import pods
from h9s.compose import Conversion, Deployed, Project, convert, files
from h9s.compose.conversion.copied_files import copied_paths, with_copied_files
from h9s.compose.conversion.secret_names import SecretNames, content_key, highest_number
from h9s.compose.stored.capture import capture
from h9s.errors import InvalidError
from h9s.stacks.deploying.existing import Existing
from h9s.stacks.deploying.object_steps import keeps_pods, step_for
from h9s.stacks.members import Stack, Workload, service_of, services_in
from h9s.stacks.new_images import current_marks, with_marks


@dataclass(frozen=True)
class Converted:
    """What a project becomes: its objects, and the content of its revision."""

    conversion: Conversion
    content: RevisionContent
    #: The services that have the values of variables in their pods' spec.
    plain_services: frozenset[str]


def convert_stack(
    stack: Stack,
    project: Project,
    deployed: Deployed,
    images: Mapping[str, str] | None = None,
    source: files.Source | None = None,
) -> Converted:
    """Convert the project. This asks no cluster. Raises InvalidError.

    `images` has the images that replace those in the files, by service. `source` is the one that the project
    was read from, unless that is this machine.
    """
    source = source or files.Source()
    copied = copied_paths(deployed.surroundings.options)
    # A service otherwise keeps a path of its machine as it was deployed, but these are asked to travel.
    deployed = replace(
        deployed, host_paths={path for path in deployed.host_paths if host_folders.plain(path) not in copied}
    )
    with files.using(source):
        try:
            with files.recording() as files_read:
                project = with_copied_files(project, copied)
                conversion = convert(
                    project, stack=stack.name, namespace=stack.namespace, images=images, deployed=deployed
                )
            source.check(conversion)
            content = capture(project, conversion, files_read)
        except InvalidError as error:
            error.message = source.readable(error.message)
            raise
    conversion = replace(
        conversion,
        warnings=[source.readable(each) for each in conversion.warnings],
        losses=[source.readable(each) for each in conversion.losses],
    )
    return Converted(
        conversion, content, frozenset(conversion.services_with_values & {*deployed.plain_services})
    )


def secret_names(
    existing: Existing, last_revision: int, last_names: Mapping[str, str], restored_names: Mapping[str, str]
) -> SecretNames:
    """Return how the Secrets of the next revision are named. Each mapping has names by `content_key`.

    The names of a revision that is restored come first, then those of existing Secrets, and then those of the
    last revision, whose Secrets somebody may have deleted.
    """
    keys_by_name = _existing_secrets(existing)

    def still_free(names: Mapping[str, str]) -> dict[str, str]:
        # A name can have been given to another content since, if the history was deleted or restored.
        return {key: name for key, name in names.items() if keys_by_name.get(name, key) == key}

    existing_names = {key: name for name, key in keys_by_name.items()}
    known = still_free(last_names) | existing_names | still_free(restored_names)
    number = max(last_revision, highest_number([*keys_by_name, *known.values()])) + 1
    return SecretNames(number, known)


def _existing_secrets(existing: Existing) -> dict[str, str]:
    """Return the `content_key` of each Secret by its name. Those that a workload uses come last, so that they
    win over others with the same content."""
    in_templates: set[str] = set()
    for workload in existing.workloads:
        spec = workload.spec.template.spec
        in_templates.update(
            pods.references_in((*spec.init_containers, *spec.containers), spec.volumes).secrets
        )
    secrets = [each for each in existing.members if isinstance(each, Secret) and each.immutable]
    keys = {}
    for secret in sorted(secrets, key=lambda each: each.metadata.name in in_templates):
        stem = secret.metadata.name.rpartition("-")[0]
        keys[secret.metadata.name] = content_key(stem, service_of(secret), secret.data)
    return keys


def services_that_may_be_plain(workloads: Sequence[Workload]) -> set[str]:
    """Return the running services that get no variable from a Secret, as an earlier release deploys them."""
    found: set[str] = set()
    for workload in workloads:
        spec = workload.spec.template.spec
        variables = [
            each for container in (*spec.init_containers, *spec.containers) for each in container.env
        ]
        if not any(each.value_from.HasField("secret_key_ref") for each in variables):
            found |= services_in(workload)
    return found


def services_with_new_secrets(conversion: Conversion, existing: Existing) -> set[str]:
    """Return the services whose pods use a Secret that a deploy of this conversion would have to create."""
    new = {each.metadata.name for each in conversion.objects if isinstance(each, Secret)}
    new -= {each.metadata.name for each in existing.members if isinstance(each, Secret)}
    found: set[str] = set()
    for workload in conversion.objects:
        if isinstance(workload, Workload):
            spec = workload.spec.template.spec
            references = pods.references_in((*spec.init_containers, *spec.containers), spec.volumes)
            if new.intersection(references.secrets):
                found |= services_in(workload)
    return found


def services_that_keep_their_pods(
    conversion: Conversion, workloads: Sequence[Workload], now: float
) -> set[str]:
    """Return the services whose running pods would stay if this conversion were deployed."""
    current = {object_name(each): each for each in workloads}
    found: set[str] = set()
    for manifest in with_marks(conversion.objects, current_marks(conversion.objects, workloads)):
        running = current.get(object_name(manifest))
        if running is not None and keeps_pods(step_for(manifest, running, now)):
            found |= services_in(running)
    return found
