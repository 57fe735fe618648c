apiVersion: v2
name: shop
description: A web server with hooks, roles and a test, for test_helm.py.
version: 1.0.0
kubeVersion: ">=1.30.0"
