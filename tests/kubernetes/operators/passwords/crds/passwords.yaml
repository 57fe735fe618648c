apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: passwords.example.h9s.io
spec:
  group: example.h9s.io
  scope: Namespaced
  names: {kind: Password, plural: passwords}
  versions:
  - name: v1
    served: true
    storage: true
    subresources:
      status: {}
    additionalPrinterColumns:
    - {name: Length, type: integer, jsonPath: .spec.length}
    - {name: Secret, type: string, jsonPath: .status.secret}
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            default: {}
            properties:
              length:
                type: integer
                default: 24
                maximum: 1024
                x-kubernetes-validations:
                - {rule: self == oldSelf, message: the length cannot change}
          status:
            type: object
            # kopf keeps the progress of its handlers here.
            x-kubernetes-preserve-unknown-fields: true
            properties:
              secret: {type: string}
