# Teaches kustomize the fields of a CodecoApp. docs/guides/integrations.md shows its use.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
configurations: [fields.yaml]
