"""Opens what the cluster needs in ufw and firewalld, through their own commands."""
