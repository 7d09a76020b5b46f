#!/bin/bash
# image.sh NAME PROGRAM [ARGUMENT...]: imports an image that runs a program of the host, with the C library.
set -euo pipefail

name=$1
program=$(command -v "$2")
entrypoint=/usr/bin/$(basename "$2")
shift 2
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
cd "$work"

install -D "$program" "root$entrypoint"
ldd /bin/true | grep -o '/[^ ]*' | xargs cp --parents -t root /lib/*/libresolv.so.2
tar -C root -cf layer.tar .
digest=sha256:$(openssl sha256 -r layer.tar | cut -d ' ' -f 1)
jq -n --arg architecture "$(dpkg --print-architecture)" --arg digest "$digest" '{
	os: "linux", $architecture,
	config: {Entrypoint: $ARGS.positional, Env: ["PATH=/usr/bin"]},
	rootfs: {type: "layers", diff_ids: [$digest]}
}' --args -- "$entrypoint" "$@" >config.json
jq -n --arg name "$name" '[{Config: "config.json", RepoTags: [$name], Layers: ["layer.tar"]}]' >manifest.json
tar -c manifest.json config.json layer.tar | ctr -n k8s.io images import -
