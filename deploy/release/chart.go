package main

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

const chartDir = "deploy/kubernetes/chart/"

// chart is the packaged Helm chart.
type chart struct {
	file     string // the name that helm package would give it
	archive  []byte
	metadata []byte // Chart.yaml
}

// packageChart packages the chart with the version of the release, and with the image in registry as its default.
// Unlike helm package, it can change a default, and it needs no other program.
func packageChart(src source, registry string) (chart, error) {
	c := chart{file: "conclave-" + src.version + ".tgz"}
	image := ownImage(src)
	edits := map[string][]lineEdit{
		"Chart.yaml":  {{"version", `\S+`, src.version}, {"appVersion", `\S+`, src.version}},
		"values.yaml": {{"  repository", image.name, image.repositoryIn(registry)}},
	}

	var entries []entry
	for _, path := range src.manual() {
		name, inChart := strings.CutPrefix(path, chartDir)
		if !inChart {
			continue
		}

		text, err := readEdited(filepath.Join(src.root, path), edits[name])
		if err != nil {
			return c, fmt.Errorf("package the chart: %w", err)
		}
		if name == "Chart.yaml" {
			c.metadata = text
		}
		entries = append(entries, entry{name: "conclave/" + name, mode: 0o644, content: text})
	}
	if c.metadata == nil {
		return c, fmt.Errorf("package the chart: %sChart.yaml does not exist", chartDir)
	}

	var archive bytes.Buffer
	compressor := gzip.NewWriter(&archive)
	err := errors.Join(writeTar(compressor, src.time, entries), compressor.Close())
	c.archive = archive.Bytes()
	return c, err
}

// A lineEdit replaces one value of a YAML file, and keeps the comments that helm show values prints.
type lineEdit struct {
	key     string // with its indentation
	pattern string // of the old value
	value   string
}

func readEdited(file string, edits []lineEdit) ([]byte, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}

	for _, edit := range edits {
		line := regexp.MustCompile("(?m)^" + edit.key + ": " + edit.pattern)
		if found := line.FindAll(text, -1); len(found) != 1 {
			return nil, fmt.Errorf("%s has %d lines that match %s, expected one", file, len(found), line)
		}
		text = line.ReplaceAllLiteral(text, []byte(edit.key+": "+edit.value))
	}
	return text, nil
}
