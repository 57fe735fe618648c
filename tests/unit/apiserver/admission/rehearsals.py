"""The namespace of a rehearsal, and who may create it."""

from h9s.pki import ROLE_COMPONENT, Identity

REHEARSAL = "default--rehearsal-00abcd"
CONTROLLERS = Identity("controller-manager", ROLE_COMPONENT)
