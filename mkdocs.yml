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
      - guides/from-portainer-or-coolify.md
      - guides/from-swarm.md
      - guides/from-k3s.md
      - guides/one-to-three-machines.md
      - guides/two-machines-and-a-witness.md
  - Install:
      - install/machines.md
      - install/remote-access.md
      - install/hardware.md
      - install/systems.md
      - install/proxmox-and-tailscale.md
      - install/clouds.md
      - install/local-cluster.md
      - install/containers.md
      - install/uninstall.md
  - Compose stacks:
      - stacks/deploy.md
      - stacks/hosts.md
      - stacks/variables.md
      - stacks/updates.md
      - stacks/history.md
      - stacks/checkpoints.md
      - stacks/rehearsals.md
      - stacks/data.md
      - stacks/host-folders.md
      - stacks/networks.md
      - stacks/git.md
      - stacks/traefik.md
      - stacks/docker-socket.md
      - stacks/check.md
      - stacks/import.md
  - Applications:
      - applications/manifests.md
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
      - web/git.md
      - web/storage-and-backups.md
      - web/volume-files.md
      - web/people.md
  - Networking:
      - networking/ingress.md
      - networking/certificates.md
      - networking/ingress-authentication.md
      - networking/services.md
      - networking/load-balancers.md
      - networking/replacements.md
      - networking/policies.md
      - networking/firewalls.md
      - networking/between-machines.md
  - Storage:
      - storage/volumes.md
      - storage/replicated-volumes.md
      - storage/copy-files.md
      - storage/snapshots.md
      - storage/move-a-volume.md
      - storage/pools.md
      - storage/network-shares.md
      - storage/drbd.md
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
      - operating/notifications.md
      - operating/health.md
      - operating/machine-failure.md
      - operating/blackouts.md
      - operating/reboots.md
      - operating/upgrade.md
      - operating/os-upgrade.md
      - operating/settings.md
      - operating/monitoring.md
      - operating/drills.md
      - operating/eviction.md
      - operating/machine-changes.md
      - operating/recovery.md
      - operating/certificates.md
  - Security:
      - security/passwords.md
      - security/users.md
      - security/roles.md
      - security/namespaces.md
      - security/web-sessions.md
      - security/service-accounts.md
      - security/openid-connect.md
      - security/identity-providers.md
  - Extend h9s:
      - extending/add-ons.md
      - extending/custom-resources.md
      - extending/admission.md
      - extending/api.md
      - extending/python-client.md
  - Reference:
      - Commands and settings:
          - reference/commands.md
          - reference/settings.md
          - reference/events.md
          - reference/metrics.md
          - reference/limits.md
          - reference/glossary.md
      - Stacks in detail:
          - reference/compose.md
          - reference/stacks.md
          - reference/stack-updates.md
          - reference/stack-volumes.md
          - reference/traefik.md
          - reference/git.md
          - reference/check-and-import.md
      - The cluster in detail:
          - reference/installation.md
          - reference/own-processes.md
          - reference/applications.md
          - reference/images.md
          - reference/networking.md
          - reference/storage.md
          - reference/backups.md
          - reference/operations.md
          - reference/security.md
      - APIs and compatibility:
          - reference/fields.md
          - reference/rest-api.md
          - reference/api.md
          - reference/extensions.md
          - reference/access.md
          - reference/kubectl.md
          - reference/conformance.md
  - About h9s:
      - guarantees.md
      - performance.md
  - For contributors:
      - architecture.md
      - contributing.md
