package main

import (
	"path/filepath"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// A reader of Docker's format finds the image of each processor under the name in docs/install.md.
func TestImage_dockerFormat(t *testing.T) {
	src, arm := fakeBinary()
	amd := arm
	amd.arch = "amd64"
	out := t.TempDir()
	if err := writeImage(src, ownImage(src), []binary{amd, arm}, t.TempDir(), out); err != nil {
		t.Fatal(err)
	}

	for arch, reference := range map[string]string{"amd64": "localhost/conclave:1.2.3", "arm64": "localhost/conclave:1.2.3-arm64"} {
		tag, err := name.NewTag(reference)
		if err != nil {
			t.Fatal(err)
		}
		image, err := tarball.ImageFromPath(filepath.Join(out, ownImage(src).file), &tag)
		if err != nil {
			t.Fatal(err)
		}

		if config, err := image.ConfigFile(); err != nil || config.Architecture != arch {
			t.Errorf("%s has %+v, %v; want %s", reference, config, err, arch)
		}
		if layers, err := image.Layers(); err != nil || len(layers) != 1 {
			t.Errorf("%s has %d layers, %v", reference, len(layers), err)
		}
	}
}
