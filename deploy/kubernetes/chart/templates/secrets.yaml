{{- $name := include "conclave.fullname" . }}
{{- $own := or .Values.clusterSecret (include "conclave.setsFlag" (list . "cluster-secret-file")) }}
{{- if and (not $own) (include "conclave.isMissing" (list . $name)) }}
{{- include "conclave.checkNoVolumes" (list . $name) }}
{{- $restore := .Values.restore | default dict }}
{{- $cas := $restore.cas | default (ternary "new" "keep" (not (empty $restore.copy))) }}
{{- if and (include "conclave.restores" .) (not (and $restore.from (eq $cas "new"))) }}
{{- fail (printf "the Secret %s is missing, and a restore needs the previous cluster secret: create the Secret from your copy. If that is lost, set restore.cas=new, which invalidates all client certificates" $name) }}
{{- end }}
{{ include "conclave.generatedSecret" (list . $name) }}
  cluster.secret: {{ include "conclave.newClusterSecret" . | b64enc }}
{{- end }}
{{- if eq (include "conclave.auth" .) "tls" }}
{{- $secret := include "conclave.tlsSecret" . }}
{{- if and (not .Values.auth.tlsSecret) (include "conclave.isMissing" (list . $secret)) }}
{{- /* The built-in CA exists only once the cluster has formed, too late for the pods of the same release. */}}
{{- $peers := printf "%s.%s" (include "conclave.peers" .) (include "conclave.domain" .) }}
{{- $hosts := without (include "conclave.certHosts" . | splitList ",") $peers }}
{{- $hosts = concat $hosts (list $peers (print "*." $peers) "localhost") | uniq }}
{{- $names := list }}
{{- range $hosts }}{{ if not (regexMatch `^[0-9.]+$|:` .) }}{{ $names = append $names . }}{{ end }}{{ end }}
{{- $ca := genCAWithKey (printf "%s CA" $name) 3650 (genPrivateKey "ecdsa") }}
{{- $server := genSignedCertWithKey $name nil $names 3650 $ca (genPrivateKey "ecdsa") }}
{{ include "conclave.generatedSecret" (list . $secret) }}
  ca.crt: {{ b64enc $ca.Cert }}
  tls.crt: {{ b64enc $server.Cert }}
  tls.key: {{ b64enc $server.Key }}
{{- end }}
{{- end }}
