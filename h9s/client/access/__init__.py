"""The credentials of users and components: certificates, tokens, sessions and kubeconfigs."""
