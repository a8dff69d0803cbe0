# The health of a CodecoApp for Argo CD, as a patch of its ConfigMap. docs/guides/integrations.md shows its
# use.
apiVersion: v1
kind: ConfigMap
metadata:
  name: argocd-cm
data:
  resource.customizations.health.codeco.he-codeco.eu_CodecoApp: |
    local status = obj.status or {}
    local found = {}
    for _, condition in ipairs(status.conditions or {}) do
      if condition.observedGeneration == obj.metadata.generation then
        found[condition.type] = condition
      end
    end
    local ready = found.Ready
    if ready == nil then
      return { status = "Progressing", message = "no hub has seen this generation yet" }
    end
    if found.Stalled ~= nil and found.Stalled.status == "True" then
      return { status = "Degraded", message = found.Stalled.message }
    end
    -- A cluster that is cut off is no failure, so Ready=Unknown counts as progress.
    return { status = ready.status == "True" and "Healthy" or "Progressing", message = ready.message }
