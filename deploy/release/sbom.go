package main

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/CycloneDX/cyclonedx-go"
)

// writeSBOM lists the modules in a binary, by its own build information, as CycloneDX.
func writeSBOM(src source, b binary, out string) error {
	text, err := os.ReadFile(b.path)
	if err != nil {
		return err
	}

	sum := sha256.Sum256(text)
	hashes := []cyclonedx.Hash{{Algorithm: cyclonedx.HashAlgoSHA256, Value: hex.EncodeToString(sum[:])}}
	main := module(b.info.Main.Path, "v"+src.version)
	main.Type = cyclonedx.ComponentTypeApplication
	main.Hashes = &hashes

	parts := []cyclonedx.Component{module("std", b.info.GoVersion)}
	for _, m := range b.info.Deps {
		parts = append(parts, module(m.Path, m.Version))
	}

	bom := cyclonedx.NewBOM()
	bom.Metadata = &cyclonedx.Metadata{Timestamp: src.time.Format(time.RFC3339), Component: &main}
	bom.Components = &parts

	f, err := os.Create(filepath.Join(out, src.name(b.os+"_"+b.arch)+".cdx.json"))
	if err != nil {
		return err
	}
	return errors.Join(cyclonedx.NewBOMEncoder(f, cyclonedx.BOMFileFormatJSON).SetPretty(true).EncodeVersion(bom, cyclonedx.SpecVersion1_5), f.Close())
}

// module is a Go module by its package URL.
func module(path, version string) cyclonedx.Component {
	url := "pkg:golang/" + path + "@" + version
	return cyclonedx.Component{BOMRef: url, Type: cyclonedx.ComponentTypeLibrary, Name: path, Version: version, PackageURL: url}
}
