# Any image that has the Python packages kopf and kubernetes.
image: h9s-test.invalid/operators:1
