# The types of h9s.io/v1 that have no message: for each field, its type and what `kubectl explain` says.
# A type is a scalar (bool, double, int32, int64, string), a type of this file, or one such as meta.ObjectMeta,
# meta.Time or meta.RawExtension (any object). "[]" before it makes a list, "{}" a map.
# The description of a kind is in descriptions.yaml.

Change:
  type: [string, "LIST, SYNCED, CHANGE, DIAGNOSES, BOOKMARK or ERROR."]
  resource: [string, "Of a LIST: the resource, as the request names it."]
  items: ["[]meta.RawExtension", "Of a LIST: some of the objects."]
  revision: [int64, "The client has every change up to this revision, and can go on after it."]
  time: [meta.Time, "Of SYNCED: the time of the lists."]
  forbidden: ["[]string", "Of SYNCED: the resources of which the user may see nothing."]
  events: ["[]ChangeEvent", "Of a CHANGE: what has happened, in order."]
  diagnoses: ["[]meta.RawExtension", "Of DIAGNOSES: the fields of a Diagnosis from level on, with the kind and the uids of the objects that now have it."]
  problem: [string, "Of a BOOKMARK: NoLeader or NoApiserver, while no changes can come."]
  status: [meta.Status, "Of an ERROR: why the stream ends. After the code 410, start again with lists."]

ChangeEvent:
  type: [string, "ADDED, MODIFIED or DELETED."]
  resource: [string, "The resource, as the request names it."]
  object: [meta.RawExtension, "The object; if it was deleted, its last state."]

Diagnosis:
  metadata: [meta.ObjectMeta, "The name is KIND.NAME, such as deployment.web, node.n1 or stack.shop."]
  subject: [DiagnosisSubject, "What it is about."]
  level: [string, "error or warning if it is unhealthy; else busy, ok or idle."]
  state: [string, "A word or two, such as Crashing. Missing if the object has no state."]
  cause: [string, "The first cause, in one sentence for people."]
  nextStep: [string, "What to do. For a pod that finds no node: the smallest change that would place it."]
  suggestsLog: [bool, "Whether the next step includes reading a container's log."]
  log: [DiagnosisLog, "The log that may say more, such as that of a crash."]
  lastLines: ["[]string", "Only with the field selector lastLines=true and a name: the last ten lines of that log, or one line in parentheses that says why you cannot read it."]
  evidence: ["[]string", "The numbers, states and events that show the cause."]
  chain: ["[]DiagnosisSubject", "The objects that lead from the subject to the cause."]
  nodes: ["[]DiagnosisNode", "If a pod finds no node: each node; in a list, the first 10."]
  unseen: ["[]string", "Resources that might have told more, but that the user may not list."]

DiagnosisLog:
  pod: [string, "The name of the pod, which may be gone."]
  container: [string, "The name of the container."]
  previous: [bool, "Whether it is the log of the run before the present one."]

DiagnosisSubject:
  kind: [string, "Its kind."]
  namespace: [string, "Its namespace; empty if it has none."]
  name: [string, "Its name."]

DiagnosisNode:
  name: [string, "The name of the node."]
  fails: ["[]string", "Each constraint of the pod that the node fails, with numbers."]

VolumeFiles:
  metadata: [meta.ObjectMeta, "Its name is that of the claim."]
  total: [int64, "How many entries the folder has, or how many of them match the search."]
  entries: ["[]VolumeEntry", "The first 2,000 of them by name, with folders first."]

VolumeEntry:
  name: [string, "The name, for people to read. Bytes that are not UTF-8 are replaced."]
  path: [string, "The exact path in the volume, percent-encoded for the parameter path."]
  type: [string, "Folder, File, Link, or Special for a socket, a pipe or a device."]
  modified: [string, "When it was last changed."]
  size: [int64, "The bytes of a file."]
  target: [string, "Where a link points."]

SavedLog:
  metadata: [meta.ObjectMeta, "The name is ID.NODE."]
  nodeName: [string, "The node that keeps the log."]
  pod: [string, "The name of the pod."]
  podUID: [string, "The uid of the pod."]
  container: [string, "The name of the container."]
  attempt: [int32, "How often the container had restarted before this run."]
  owners: ["[]string", "The controllers of the pod as KIND/NAME, the nearest first."]
  startedAt: [string, "When the run started."]
  endedAt: [string, "When it ended."]
  exitCode: [int32, "Its exit code."]
  stopped: [bool, "Whether the node stopped it, so that the exit code is no sign of a crash."]
  truncated: [bool, "Whether earlier lines may be missing."]
  text: [string, "The lines, each after its time. Lists leave it out."]

NodeUsage:
  metadata: [meta.ObjectMeta, "The name and the labels of the node."]
  intervalSeconds: &usageInterval [int32, "The usual time between two points; 0 if the node did not answer."]
  times: &usageTimes ["[]int64", "The time of each point, in seconds since 1970, the oldest first."]
  cpuMillis: &usageCpu ["[]double", "For each point, the average CPU usage since the point before, in thousandths of a core."]
  memoryBytes: &usageMemory ["[]int64", "For each point, the memory in use, without caches that can be dropped."]

PodUsage:
  metadata: [meta.ObjectMeta, "The name, the namespace and the labels of the pod."]
  intervalSeconds: *usageInterval
  containers: ["[]ContainerUsage", "The containers that have run in the last hour."]

ContainerUsage:
  name: [string, "The name of the container."]
  times: *usageTimes
  cpuMillis: *usageCpu
  memoryBytes: *usageMemory
HistoryPoint:
  metadata: [meta.ObjectMeta, "The name is oldest, latest, a revision, a duration such as 10m (ago), or a time."]
  revision: [int64, "The latest revision at that point."]
  time: [string, "When the revision was written, by the cluster's clock."]

Revision:
  metadata: [meta.ObjectMeta, "The name is the revision's number."]
  revision: [int64, "Its number."]
  time: [string, "When it was written, by the cluster's clock."]
  author: [string, "Who asked for it, such as admin/alice or component/scheduler."]
  changes: ["[]ObjectChange", "What it did to each object that is selected."]

Diff:
  metadata: [meta.ObjectMeta, "The name is made of the object's kind and name."]
  fromRevision: [int64, "The earlier of the two revisions that are compared."]
  toRevision: [int64, "The later one."]
  revision: [int64, "The last revision between them that changed the object."]
  time: [string, "When that was written."]
  author: [string, "Who asked for it."]
  change: [ObjectChange, "How the object differs."]

ObjectChange:
  verb: [string, "created, changed, deleted, or replaced by another object of that name. In an Undo also unchanged."]
  apiVersion: [string, "Of the object."]
  kind: [string, "Of the object."]
  resource: [string, "Such as deployments.apps. Not for custom kinds."]
  namespace: [string, "Of the object."]
  name: [string, "Of the object."]
  controller: [string, "The owner that manages the object, such as ReplicaSet/web-5d8f."]
  fields: ["[]FieldChange", "The first 100 fields that differ. None if the object was created or deleted."]
  moreFields: [int32, "How many more differ."]
  remarks: ["[]string", "In an Undo: what else to know."]

FieldChange:
  path: [string, "Such as spec.template.spec.containers[web].image."]
  before: [apiextensions.k8s.io/v1.JSON, "The earlier value, if the field had one. A Secret's values are hidden."]
  after: [apiextensions.k8s.io/v1.JSON, "The later value, if the field has one."]
  truncated: [bool, "A value is only the first 4,096 characters of its text."]

BackupRemoval:
  metadata: [meta.ObjectMeta, "Its name is that of the backup."]
  deletesData: [bool, "Whether spec.remove removes the backup with its data. Otherwise, delete its object."]
  refusal: [string, "Why this cluster cannot remove the backup. Empty if it can."]
  lastComplete: [bool, "Whether it is this cluster's last complete backup on its target."]

Recipient:
  metadata: [meta.ObjectMeta, "Its name is the recipient's id."]
  label: [string, "Its service, with an e-mail's address, or the host of the webhook or of ntfy in private mode."]
  webhook: [bool, "Whether it is the webhook, which gets JSON."]
  senders: ["[]string", "The servers that follow the present setting."]
  failure: [string, "Why messages are waiting for it. Empty if none are."]

RecipientAction:
  metadata: [meta.ObjectMeta, "It needs no name."]
  spec: [RecipientActionSpec, "What to do. The answer repeats only the action."]
  status: [RecipientActionStatus, "The recipient that the action was about."]
RecipientActionSpec:
  action: [string, "Add, Test or Remove."]
  recipient: [string, "For Test and Remove: the recipient's id."]
  service: [string, "For Add: email, telegram, discord, ntfy, apprise or webhook."]
  fields: ["{}string", "For Add: the fields of that service."]
RecipientActionStatus:
  recipient: [string, "Its id."]
  label: [string, "What it is called."]

BackupTargetAction:
  metadata: [meta.ObjectMeta, "It needs no name."]
  spec: [BackupTargetActionSpec, "What to do, and to which target."]
  status: [BackupTargetActionStatus, "After Add and Test: what the test has found."]
BackupTargetActionSpec:
  action: [string, "Add, Test or Remove."]
  name: [string, "The name of the target."]
  settings: [meta.RawExtension, "For Add: the spec of the BackupTarget."]
  credentials: ["{}string", "For Add and Test: password, ssh-key, known-hosts, ca.crt, and variables such as AWS_ACCESS_KEY_ID. They are kept only if the test passes."]
BackupTargetActionStatus:
  warnings: ["[]string", "What else to know, such as which nodes cannot use the target."]
  backups: [int32, "How many backups the target has."]

SettingGroup:
  metadata: [meta.ObjectMeta, "The name is that of the section, such as network."]
  description: [string, "What the section is about."]
  source: [string, "Where it is kept."]
  problem: [string, "Why it is not shown: the user may not read its source, or that is not valid."]
  settings: ["[]SettingValue", "Its settings. There are none if it is off, or has a problem."]

SettingValue:
  name: [string, "Its path in the section."]
  value: [string, "A text as it is, any other value as JSON, and (hidden) for a credential."]
  description: [string, "What it means."]
  default: [bool, "Whether the value is the default."]
  fixed: [bool, "Whether applying a document can never change it."]

Submission:
  metadata: [meta.ObjectMeta, "It needs no name."]
  spec: [SubmissionSpec, "The manifests, and how to write them."]
  status: [SubmissionStatus, "What was done, or in a dry run would be."]

SubmissionSpec:
  text: [string, "YAML or JSON with up to 1,000 objects, or the first Compose file of a stack. At most 1 MiB."]
  namespace: [string, "For objects that name none. Default: default, and for a stack the namespace that is named after it."]
  mode: [string, "Apply (the default), Create, which refuses objects that exist, or Edit."]
  original: [string, "For Edit: the object before the edit. Only what the text changes in it is written."]
  force: [bool, "Write also fields that are in conflict."]
  stack: [SubmittedStack, "Deploy a stack, with more than a text."]

SubmittedStack:
  name: [string, "Default: COMPOSE_PROJECT_NAME, the name in the files, or that of the namespace."]
  ifNew: [bool, "Refuse if the name has services, volumes or a history."]
  ifRevision: [int32, "Refuse unless this is the stack's last revision. With 0, it must have none."]
  edit: [bool, "Start from the stored files, variables and profiles. This needs name and ifRevision."]
  files: ["[]SubmittedFile", "Up to 1,000 files beside the text. Only those that the stack uses are stored."]
  composeFiles: ["[]string", "The Compose files, in the order of merging. Default: as Compose finds them, or as stored."]
  variables: ["{}string", "They go on top of env. In an edit, null removes a stored value."]
  env: [string, "The text of .env. Default: that of the file .env, if it is sent."]
  profiles: ["[]string", "Default: those in COMPOSE_PROFILES, or the stored ones."]
  host: [SubmittedHost, "Write a host name for a service into its file, as the key x-h9s-host."]
  options: [StackOptions, "They go on top of those that the stack remembers."]
  prune: [bool, "Remove the services that the files do not have."]
  unmountVolumes: [bool, "Let services lose volumes that the files no longer mount."]
  startEmpty: [bool, "Create new volumes empty, even if a node's Docker has the project's data."]
  rehearse: [bool, "Rehearse the update first, even if the files do not ask for that. A dry run rehearses nothing."]
  plan: [bool, "Answer a dry run with changes and plan too."]

SubmittedFile:
  path: [string, "Relative to the stack's folder, such as config/app.conf or ../common.yaml."]
  text: [string, "Its content. A file has exactly one of text, data and remove."]
  data: [string, "Its content in base64."]
  remove: [bool, "Remove the stored file."]

SubmittedHost:
  service: [string, "The name of the service."]
  name: [string, "The host name. It takes the place of those that the key has."]
  port: [int32, "The port in the container, if the file does not make it clear."]

StackOptions:
  dockerSocket: [string, "As --docker-socket."]
  routing: [string, "As --routing."]
  sharedNetworks: [string, "As --share-networks."]
  harmlessMiddlewares: [string, "As --harmless-middlewares."]
  copiedFiles: [string, "As --copy-files. The gateway uses the copies that the stack has stored."]

SubmittedStackStatus:
  name: [string, "The name of the stack."]
  namespace: [string, "Its namespace."]
  exists: [bool, "Whether the name had services, volumes or a history before."]
  lastRevision: [int32, "Its last revision before, or 0."]
  revision: [int32, "Its revision afterwards, or 0 if the deploy cannot be stored in the history."]
  newRevision: [bool, "Whether the deploy makes that revision."]
  composeFiles: ["[]string", "The Compose files, in the order of merging."]
  variables: ["[]StackVariable", "The variables that the files use. After an error in the files, those that they seem to use."]
  orphans: ["[]string", "The services that stay although the files do not have them."]
  changes: [StackChanges, "How the files and variables differ from the last revision's."]
  plan: [meta.RawExtension, "Which pods would end and start, as `howbectl plan -o json` prints it."]

StackVariable:
  name: [string, "The name of the variable."]
  value: [string, "It is left out if the variable is not set, or is encrypted."]
  encrypted: [bool, "Whether it comes from a file that sops has encrypted."]
  lacking: [bool, "In a Submission: it has no value, and the files use it without a default."]

StackChanges:
  files: ["[]StackFileChange", "The files that differ."]
  variables: ["[]StackVariableChange", "The variables that differ."]

StackFileChange:
  path: [string, "The path of the file."]
  change: [string, "added, changed or removed."]
  diff: [string, "The hunks of a unified diff. A binary or very long file has none."]

StackVariableChange:
  name: [string, "The name of the variable."]
  change: [string, "added, changed or removed."]
  before: [string, "The earlier value, unless it is encrypted."]
  after: [string, "The new value, unless it is encrypted."]

SubmissionStatus:
  stack: [SubmittedStackStatus, "For a Compose file: what is known of its stack, also after an error."]
  objects: ["[]SubmittedObject", "The objects that were not refused, in the order of the text."]
  problems: ["[]SubmissionProblem", "The first 100, warnings last. Only a dry run succeeds with others than warnings."]
  moreProblems: [int32, "How many more there are."]

SubmittedObject:
  verb: [string, "created, changed or unchanged, and for a stack also deleted."]
  apiVersion: [string, "Of the object."]
  kind: [string, "Of the object."]
  namespace: [string, "Of the object."]
  name: [string, "Of the object."]
  line: [int32, "Where it begins in the text."]
  fields: ["[]FieldChange", "The first 100 fields that change."]
  moreFields: [int32, "How many more change."]

SubmissionProblem:
  severity: [string, "Error, Warning, or Conflict if somebody else has written the field."]
  file: [string, "With spec.stack: the file that it is about, if that is known."]
  line: [int32, "The line of the text or the file, from 1, if it is known."]
  path: [string, "The field, if it is about one."]
  message: [string, "What is wrong."]

Stack:
  metadata: [meta.ObjectMeta, "Its name and namespace, and when its oldest service or volume was created."]
  status: [StackStatus, "What it consists of, and its state."]

StackStatus:
  diagnosis: [meta.RawExtension, "What `howbectl why` says about the stack, with the fields of a Diagnosis."]
  services: ["[]StackService", "Its services. A stack that was removed without its volumes has none."]
  links: ["[]StackLink", "The hosts and ports that it publishes."]
  volumes: ["[]StackVolume", "The claims that are kept when the stack is removed."]
  git: [StackOrigin, "Where it comes from, if a sync deploys it."]
  revision: [int32, "The number of its last revision, or 0 if it has no stored files."]
  history: ["[]StackRevision", "Its last ten revisions, the newest first."]
  historyProblem: [string, "Why the history cannot be shown."]
  rollbackRevision: [int32, "The revision that a rollback returns to by default, or 0."]
  differences: ["[]StackDifference", "What was changed since the last revision: by hand, by an earlier howbectl, or by a controller."]
  options: [StackOptions, "The options of the last revision."]
  ties: ["[]StackTie", "The host folders that tie services to machines, as of the last revision."]
  warnings: ["[]string", "The warnings of the last revision's deploy."]
  checkpoints: ["[]StackCheckpoint", "Its checkpoints, the newest first."]
  refusal: [StackRefusal, "Why its last update was not carried out."]
  rehearsing: [bool, "Whether an update is being rehearsed."]
  restore: [StackRestore, "The restore that its pods wait for, because it is under way or has failed."]
  content: [StackContent, "Only with the field selector content: the files and variables of a revision."]

StackCheckpoint:
  name: [string, "The name of the SnapshotGroup. Delete that to delete the checkpoint."]
  uid: [string, "The uid of the SnapshotGroup."]
  revision: [int32, "It has the data from before this revision."]
  time: [meta.Time, "The instant that it has, once it is taken."]
  state: [string, "Ready, Incomplete, Empty or Failed, or the phase while it is being taken."]
  update: [string, "What has become of its update, in words."]
  holdsUpdate: [bool, "Whether the new pods of its update wait for it."]
  size: [int64, "In bytes."]
  volumes: ["[]SavedVolume", "The volumes that it has."]
  notes: ["[]string", "What it leaves out, what is lost, or why it has failed."]

SavedVolume:
  name: [string, "The name of the PersistentVolumeClaim."]
  size: [int64, "Of its snapshot, in bytes."]

StackRefusal:
  step: [string, "Check, Images, Rehearsal, Checkpoint or Restore."]
  service: [string, "The service that has failed, if it was one."]
  cause: [string, "Why."]
  pod: [string, "The pod whose saved log can explain it."]
  container: [string, "The container of that pod."]
  time: [meta.Time, "When the update was refused."]
  action: [string, "Deploy, Redeploy, Rollback or Pull."]
  author: [string, "The user who has asked for the update."]
  sync: [string, "The Sync, if the update's files come from Git."]
  commit: [string, "The commit, if they come from Git."]

StackRestore:
  name: [string, "The name of the GroupRestore. When that has succeeded, its status names the claims that keep the replaced volumes."]
  phase: [string, "The phase of the GroupRestore."]
  message: [string, "Why it has failed."]

DataRollback:
  checkpoint: [string, "The checkpoint that the data comes from."]
  time: [meta.Time, "The instant that the volumes go back to."]
  volumes: ["[]SavedVolume", "The volumes that go back."]
  staying: ["[]string", "What does not go back, each with the reason."]
  otherUsers: ["[]string", "Who else uses this data, each with how."]
  knowsAllUsers: [bool, "False if the user may not list the workloads of other namespaces, which may use it too."]

StackRevision:
  number: [int32, "The first revision has the number 1."]
  time: [meta.Time, "When it was deployed."]
  action: [string, "Deploy, Redeploy, Rollback or Pull."]
  restored: [int32, "For a rollback: the revision that it has brought back."]
  outcome: [string, "Up or NotUp, if that is known. The last revision is judged by the stack's present state."]
  author: [string, "The user who has deployed it."]
  sync: [string, "The Sync, if its files come from Git."]
  commit: [string, "The commit, if its files come from Git."]
  folder: [string, "The folder that its files come from. It is empty for the web page."]
  changes: ["[]string", "What it has changed, in words."]
  gap: ["[]string", "What was changed without a revision since the one before, in words."]
  images: ["{}string", "The image of each service."]

StackDifference:
  object: [string, "Such as deployment.apps/web."]
  change: [string, "What has happened to it, in words such as `was scaled`."]

StackTie:
  folder: [string, "The folder on the machine."]
  node: [string, "The machine."]

StackContent:
  revision: [int32, "The number of the revision."]
  composeFiles: ["[]string", "The Compose files, in the order of merging."]
  profiles: ["[]string", "The chosen profiles."]
  files: ["[]StackFile", "The stored files. Beyond 4 MiB in all, they have only path and size."]
  variables: ["[]StackVariable", "The variables that the files use, and that have a value."]
  inVolumes: ["[]string", "The mounted paths whose content is in a volume, and is not stored."]

StackFile:
  path: [string, "Relative to the stack's folder."]
  size: [int32, "In bytes."]
  text: [string, "Its content, if that is UTF-8."]
  data: [string, "Any other content, in base64."]

StackService:
  name: [string, "Its name in the Compose file."]
  kind: [string, "The kind of the workload that runs it."]
  workload: [string, "The name of that workload."]
  mode: [string, "replicated, global, replicated-job or one-off."]
  replicas: [string, "How many of its pods are ready or have completed, such as 2/3."]
  images: ["[]string", "Its image, and those of the services that share its network."]
  up: [bool, "Whether it runs as it was deployed, or has completed."]
  stopped: [bool, "Whether it was stopped."]
  diagnosis: [meta.RawExtension, "Its state, with the fields of a Diagnosis."]

StackLink:
  service: [string, "The service that answers."]
  text: [string, "A host with its path, or a port such as 8080->80/tcp."]
  url: [string, "An http or https URL. It is empty if a browser cannot open the host or port."]

StackVolume:
  name: [string, "The name of the PersistentVolumeClaim."]
  folder: [string, "The folder of a machine that the claim stands for, if any. That folder is never deleted."]

StackOrigin:
  sync: [string, "The name of the Sync."]
  commit: [string, "The commit that was deployed last. The other fields need the permission to list Syncs."]
  url: [string, "The repository."]
  branch: [string, "The branch. It is empty for the repository's default branch."]
  folder: [string, "The folder with the Compose file."]
  state: [string, "The state of that folder in the Sync, such as Synced or Failed."]
  message: [string, "Why the folder has this state."]
  diagnosis: [meta.RawExtension, "The state of the whole Sync, with the fields of a Diagnosis."]

StackAction:
  metadata: [meta.ObjectMeta, "It needs no name. Its namespace is that of the stack."]
  spec: [StackActionSpec, "What to do."]
  status: [StackActionStatus, "What was done, or in a dry run would be."]

StackActionSpec:
  stack: [string, "The name of the stack."]
  action: [string, "Stop, Start, Restart, Pull, Remove, Rollback or Redeploy."]
  services: ["[]string", "The services to act on. Default: all. Remove, Rollback and Redeploy take none."]
  deleteVolumes: ["[]string", "For Remove: the names of all the stack's volumes, to delete them too. Default: they are kept."]
  ifChecksum: [string, "For Remove: the checksum of a dry run. The removal is refused if the stack has changed since."]
  revision: [int32, "For Rollback: the revision to return to. Default: the last one that was up."]
  ifRevision: [int32, "For Rollback and Redeploy: refuse unless this is the stack's last revision."]
  unmountVolumes: [bool, "For Rollback: let services lose volumes that the revision did not have yet."]
  withData: [bool, "For Rollback: the volumes go back too, to the checkpoint with the data of that revision."]
  ifCheckpoint: [string, "Required with withData, except in a dry run: refuse unless the data comes from this checkpoint."]
  force: [bool, "For Redeploy: go on although the stack was changed or stopped since its last revision."]

StackActionStatus:
  objects: ["[]SubmittedObject", "For Rollback and Redeploy: what happened to each object."]
  fromRevision: [int32, "For Rollback and Redeploy: the revision whose files were deployed."]
  revision: [int32, "For Rollback and Redeploy: the stack's revision afterwards."]
  newRevision: [bool, "For Rollback and Redeploy: whether the action makes that revision."]
  data: [DataRollback, "For withData: which data goes back."]
  restore: [StackRestore, "For withData, except in a dry run: the restore that the cluster now carries out."]
  changes: [StackChanges, "For their dry runs: how the files and variables differ from the last revision's."]
  plan: [meta.RawExtension, "For their dry runs: which pods would end and start, as `howbectl plan -o json` prints it."]
  services: ["[]StackActionResult", "What happened to each service, for Stop, Start, Restart and Pull."]
  checksum: [string, "For Remove: it changes when the stack gains, loses or replaces an object."]
  losingUnnamedVolumes: ["[]string", "The services whose unnamed volumes, if they have any, are deleted with their pods."]
  keptVolumes: ["[]string", "For Remove: the volumes that were kept."]
  warnings: ["[]string", "Side effects, such as a sync that will undo the change."]

StackActionResult:
  name: [string, "The name of the service."]
  result: [string, "What happened to it, in words for people."]
  changed: [bool, "Whether its workload was changed."]

Undo:
  metadata: [meta.ObjectMeta, "It needs no name."]
  spec: [UndoSpec, "Which objects to restore, and to which state."]
  status: [UndoStatus, "What was done, or in a dry run would be."]

UndoSpec:
  toRevision: [int64, "Restore the state at this revision."]
  to: [string, "Or at this time: 10m (ago) or 2026-11-20T10:00:00Z."]
  objects: ["[]UndoTarget", "1 to 100 objects. All are restored, or none."]

UndoTarget:
  kind: [string, "As kubectl takes it: Deployment, deploy, widgets.example.com."]
  namespace: [string, "Required if the kind has namespaces."]
  name: [string, "Of the object."]

UndoStatus:
  toRevision: [int64, "The revision whose state is restored."]
  revision: [int64, "The new revision, if one was written."]
  objects: ["[]ObjectChange", "What is done to each object."]

Replica:
  metadata: [meta.ObjectMeta, "Its name is the replica's id."]
  spec: [ReplicaMembership, "Its place in the cluster."]
  status: [ReplicaStatus, "What it says of itself. If it does not answer, only answers and lag are set."]
ReplicaMembership:
  apiAddress: [string, "Where clients reach it."]
  peerAddress: [string, "Where the other replicas reach it."]
  killable: [bool, "Whether this gateway lets a Failover kill it while it leads."]
  voter: [bool, "Otherwise it is a learner, which gets the log and counts for no majority."]
ReplicaStatus:
  answers: [bool, "Whether it has answered the gateway."]
  role: [string, "Leader, Follower, Candidate or Learner."]
  leader: [string, "The leader that it knows; empty if it knows none."]
  term: [int64, "The term that it is in. Each election begins a new one."]
  lastLogIndex: [int64, "The last entry of its log."]
  commitIndex: [int64, "The last entry that it knows to be on a majority of the disks."]
  appliedIndex: [int64, "The last entry that it has applied to its store."]
  revision: [int64, "The revision of its store."]
  lag: [int64, "How many entries it lacks, if the leader knows."]
  connectedTo: ["[]string", "The replicas that it has a connection with."]
  version: [string, "Its version of h9s."]
  time: [meta.MicroTime, "What its clock showed."]
  diskLatency: [Latency, "How long its disk takes to make the log durable."]
  commitLatency: [Latency, "From proposing an entry to applying it. Only a leader proposes."]
Latency:
  count: [int64, "How many operations ended in the last 10 seconds."]
  meanMs: [double, "Their mean duration in milliseconds."]
  maxMs: [double, "Their longest duration in milliseconds."]
  samples: ["[]LatencySample", "With the parameter sampleSeconds: each second in which an operation ended."]
LatencySample:
  time: [meta.Time, "The second."]
  count: [int64, "How many operations ended in it."]
  meanMs: [double, "Their mean duration in milliseconds."]
  maxMs: [double, "Their longest duration in milliseconds."]

SyncAction:
  metadata: [meta.ObjectMeta, "It needs no name."]
  spec: [SyncActionSpec, "What to do. The answer does not repeat it."]
  status: [SyncActionStatus, "The result of Plan, Add or ScanHostKeys."]
SyncActionSpec:
  action: [string, "Plan, Add, ScanHostKeys, ReplaceKeys, Pause, Resume, Run or Remove."]
  name: [string, "The name of the sync."]
  url: [string, "For a new sync: the URL of the repository."]
  branch: [string, "For a new sync: the branch. Default: the repository's default branch."]
  path: [string, "For a new sync: the folder to deploy. Default: the whole repository."]
  namespace: [string, "For a new sync: the namespace of all that names none."]
  serviceAccount: [string, "For a new sync: an existing account, as NAMESPACE:NAME."]
  createServiceAccount: [bool, "For a new sync: create an account that administers the namespace, or without one the cluster."]
  prune: [bool, "For a new sync: delete what a commit removes."]
  intervalSeconds: [int32, "For a new sync: the time between two polls. Default: 60."]
  timeoutSeconds: [int32, "For a new sync: how long the Git server may take. Default: 60."]
  keys: ["{}string", "For Plan, Add and ReplaceKeys: the texts token, username, ca.crt, ssh-key, known-hosts and age-key."]
  commit: [string, "For Add and Run: refuse unless the sync has read this commit last."]
  redeploy: ["[]string", "For Run: folders to deploy although no commit has changed them."]
  confirmPrune: [bool, "For Run: resume pruning after it was stopped."]
SyncActionStatus:
  commit: [string, "The commit of the plan."]
  powers: [string, "What somebody who can push to the branch can do in the cluster."]
  folders: ["[]PlannedFolder", "The plan."]
  warnings: ["[]string", "The warnings that are about no single folder."]
  hostKeys: ["[]ScannedHostKey", "The keys that the SSH server shows. None of them is trusted yet."]
PlannedFolder:
  path: [string, "The folder."]
  state: [string, "Planned, Skipped or Failed."]
  message: [string, "Why it is skipped, fails, or would be left as it runs."]
  changes: ["[]string", "What a deploy would change."]
  warnings: ["[]string", "What a deploy would warn about."]
ScannedHostKey:
  type: [string, "The type of the key, such as ssh-ed25519."]
  fingerprint: [string, "Its SHA-256 fingerprint, as ssh prints it."]
  line: [string, "The text for the key known-hosts."]

Drain:
  metadata: [meta.ObjectMeta, "It needs no name."]
  spec: [DrainSpec, "Which node to drain, and what may be lost."]
  status: [DrainStatus, "What is left to do."]
DrainSpec:
  node: [string, "The name of the node."]
  pods: ["[]string", "To continue a drain: the uids from the last status.pods. Other pods are left alone."]
  deleteEmptyDirData: [bool, "Also evict pods with emptyDir volumes, whose data is deleted."]
  force: [bool, "Also evict pods that have no controller."]
  allowLastCopy: [bool, "Drain the node even if it has the last usable copy of a replicated volume."]
DrainStatus:
  drained: [bool, "Whether the pods are gone and the replicated volumes have switched over."]
  pods: ["[]DrainedPod", "The pods that are not gone yet."]
  switching: [string, "The claims whose volumes still have to switch over, separated by commas."]
  warnings: ["[]string", "What howbectl drain would warn about."]
DrainedPod:
  namespace: [string, "The pod's namespace."]
  name: [string, "The pod's name."]
  uid: [string, "The pod's uid."]
  state: [string, "Terminating, Waiting (its eviction is not allowed yet) or Refused."]
  message: [string, "Why it waits or was refused."]

Plan:
  metadata: [meta.ObjectMeta, "Its name is any-node, reboot, without-NAME, drain-NAME, reboot-NAME or drill-NAME."]
  status: [PlanStatus, "What would happen."]
PlanStatus:
  revision: [int64, "That of the copy on which the plan was made."]
  verdict: [string, "One sentence: whether the cluster survives."]
  severity: [string, "The worst of all findings'; Notice if there is none."]
  notes: ["[]string", "What the plan cannot know about this cluster."]
  losses: ["[]PlanLoss", "One for each machine."]
  evicted: ["[]string", "For a drain or a reboot: the pods that would be evicted, as NAMESPACE/NAME."]
  atRisk: [PlanRisks, "What would be lost. A drain or a reboot then needs the option of the same name."]
  refusals: ["[]string", "For a reboot or a drill: why it would be refused even with those options."]
PlanRisks:
  deleteEmptyDirData: ["[]string", "The pods whose emptyDir data would be deleted."]
  force: ["[]string", "The pods that have no controller."]
  allowLastCopy: ["[]string", "For a drain: the claims whose last usable copy is on the node."]
PlanLoss:
  nodes: ["[]string", "The machine."]
  voters: [int32, "How many servers have a vote."]
  votersLeft: [int32, "How many of them would still work."]
  findings: ["[]PlanFinding", "The worst first."]
PlanFinding:
  severity: [string, "Notice (everything is healthy afterwards), Degraded (not all pods run) or Outage."]
  reason: [string, "NoMajority, Pauses, DoesNotFit, Refused, CannotStart, NotReplaced, Blocked, OnlyCopy or AddressLost."]
  object: ["{}string", "Its group, kind, namespace and name, if the user may list it."]
  message: [string, "What happens to it."]
  advice: [string, "What to change."]
Failover:
  metadata: [meta.ObjectMeta, "It is named after the new term."]
  spec: [FailoverSpec, "Only for creating one."]
  status: [FailoverStatus, "What happened."]
FailoverSpec:
  kill: [string, "The replica that leads. Its process gets SIGKILL, and is started again a few seconds later."]
FailoverStatus:
  term: [int64, "The term of the new leader."]
  from: [string, "The previous leader."]
  to: [string, "The new leader."]
  time: [meta.MicroTime, "When the previous leader was lost."]
  leaderlessMs: [double, "For how many milliseconds there was no leader."]
  cause: [string, "ConnectionLost, Silence, Transfer or SteppedDown."]
  witness: [string, "The replica that remembers it."]
