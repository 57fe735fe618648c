# The manual as a site with search. scripts/docs builds it.
site_name: h9s
site_description: A Kubernetes-compatible container orchestrator for 3 to 50 machines
site_dir: build/site

theme:
  name: readthedocs
  # The theme would load highlight.js from another host. Pygments highlights the code during the build.
  highlightjs: false
  navigation_depth: 3
extra_css: [site.css]
hooks: [tools/site_hooks.py]

markdown_extensions:
  - toc:
      permalink: true
      # Headings get the same anchors as on a Git host.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
  - pymdownx.highlight:
      noclasses: true
  # It allows code blocks in lists, and words after a block's language, as in the tour.
  - pymdownx.superfences:
      relaxed_headers: true

# The strict build fails on each of these warnings.
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

nav:
  - Introduction: index.md
  - Get started:
      - getting-started.md
      - concepts.md
      - tour.md
      - differences.md
  - Guides:
      - guides/compose-on-three-machines.md
      - guides/from-compose.md
      - guides/from-swarm.md
      - guides/from-k3s.md
      - guides/one-to-three-machines.md
      - guides/two-machines-and-a-witness.md
  - Install:
      - install/machines.md
      - install/remote-access.md
      - install/hardware.md
      - install/systems.md
      - install/clouds.md
      - install/containers.md
      - install/own-processes.md
      - install/local-cluster.md
      - install/uninstall.md
  - Compose stacks:
      - stacks/deploy.md
      - stacks/check.md
      - stacks/import.md
      - stacks/updates.md
      - stacks/rehearsals.md
      - stacks/history.md
      - stacks/checkpoints.md
      - stacks/variables.md
      - stacks/logs-and-commands.md
      - stacks/data.md
      - stacks/host-folders.md
      - stacks/hosts.md
      - stacks/networks.md
      - stacks/traefik.md
      - stacks/docker-socket.md
      - stacks/git.md
  - Applications:
      - applications/commands.md
      - applications/images.md
      - applications/configuration.md
      - applications/health-checks.md
      - applications/resources.md
      - applications/devices.md
      - applications/logs.md
      - applications/roll-back.md
      - applications/plans.md
      - applications/jobs.md
      - applications/statefulsets.md
      - applications/kubectl-and-helm.md
      - applications/deploy-from-ci.md
  - Web page:
      - web/index.md
      - web/stacks.md
      - web/storage-and-backups.md
      - web/volume-files.md
  - Networking:
      - networking/services.md
      - networking/dns.md
      - networking/load-balancers.md
      - networking/ingress.md
      - networking/ingress-authentication.md
      - networking/replacements.md
      - networking/certificates.md
      - networking/policies.md
      - networking/between-machines.md
      - networking/firewalls.md
  - Storage:
      - storage/volumes.md
      - storage/replicated-volumes.md
      - storage/pools.md
      - storage/copy-files.md
      - storage/snapshots.md
      - storage/move-a-volume.md
      - storage/network-shares.md
      - storage/external-provisioners.md
      - storage/drbd.md
      - storage/blackouts.md
      - storage/read-a-copy.md
  - Backups:
      - backups/create.md
      - backups/restore.md
      - backups/restore-a-cluster.md
      - backups/append-only.md
      - backups/state-snapshots.md
  - Operate a cluster:
      - troubleshooting.md
      - operating/maintenance.md
      - operating/health.md
      - operating/settings.md
      - operating/monitoring.md
      - operating/notifications.md
      - operating/machine-failure.md
      - operating/bad-networks.md
      - operating/hangs.md
      - operating/reboots.md
      - operating/drills.md
      - operating/rebalancing.md
      - operating/priorities.md
      - operating/eviction.md
      - operating/upgrade.md
      - operating/os-upgrade.md
      - operating/machine-changes.md
      - operating/recovery.md
      - operating/certificates.md
  - Security:
      - security/users.md
      - security/openid-connect.md
      - security/identity-providers.md
      - security/roles.md
      - security/namespaces.md
      - security/service-accounts.md
      - security/web-sessions.md
      - security/audit-log.md
      - security/limits.md
  - Extend h9s:
      - extending/add-ons.md
      - extending/custom-resources.md
      - extending/admission.md
      - extending/operators.md
      - extending/api.md
      - extending/python-client.md
  - Reference:
      - reference/commands.md
      - reference/settings.md
      - reference/compose.md
      - reference/fields.md
      - reference/rest-api.md
      - reference/api.md
      - reference/events.md
      - reference/metrics.md
      - reference/limits.md
      - reference/access.md
      - reference/kubectl.md
      - reference/conformance.md
      - reference/glossary.md
  - About h9s:
      - guarantees.md
      - performance.md
      - architecture.md
      - contributing.md
