# The types of h9s.io/v1 that have no message: for each field, its type and what `kubectl explain` says.
# A type is a scalar (bool, double, int32, int64, string), a type of this file, or one such as meta.ObjectMeta,
# meta.Time or meta.RawExtension (any object). "[]" before it makes a list, "{}" a map.
# The description of a kind is in descriptions.yaml.

Change:
  type: [string, "LIST, SYNCED, CHANGE, BOOKMARK or ERROR."]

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
