apiVersion: v2
name: passwords
description: An operator that generates a Secret for each Password in its namespace
version: 1.0.0
