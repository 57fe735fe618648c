"""The priorities that every cluster has, and the policies of preemption."""

PREEMPT_LOWER, NEVER = "PreemptLowerPriority", "Never"
#: Pods of this priority and above are critical.
CRITICAL = 2_000_000_000
SYSTEM_CLASSES = {"system-cluster-critical": CRITICAL, "system-node-critical": CRITICAL + 1000}
#: The feature level from which PriorityClasses act.
PRIORITY_LEVEL = 12
