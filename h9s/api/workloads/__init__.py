"""What follows from the fields of pods and of their templates."""
