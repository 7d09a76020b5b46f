package main

import (
	"encoding/json"
	"path"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// writeDockerManifest adds manifest.json to a layout, because Docker's classic image store does not read an OCI index.
// That store has one image for each name. So the first image gets the name, and the others get NAME-ARCH.
func writeDockerManifest(to layout.Path, index v1.ImageIndex, name string) error {
	list, err := index.IndexManifest()
	if err != nil {
		return err
	}

	var all tarball.Manifest
	for i, listed := range list.Manifests {
		image, err := index.Image(listed.Digest)
		if err != nil {
			return err
		}
		manifest, err := image.Manifest()
		if err != nil {
			return err
		}

		tag := name
		if i > 0 {
			tag += "-" + listed.Platform.Architecture
		}
		described := tarball.Descriptor{Config: blobPath(manifest.Config), RepoTags: []string{tag}}
		for _, layer := range manifest.Layers {
			described.Layers = append(described.Layers, blobPath(layer))
		}
		all = append(all, described)
	}

	text, err := json.Marshal(all)
	if err != nil {
		return err
	}
	return to.WriteFile("manifest.json", text, 0o644)
}

func blobPath(d v1.Descriptor) string { return path.Join("blobs", d.Digest.Algorithm, d.Digest.Hex) }
