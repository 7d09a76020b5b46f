package floorplan

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

var writeDiagram = flag.Bool("reference", false, "regenerate docs/architecture.svg")

// docs/architecture.svg shows the floors of plan_test.go.
func TestReference_diagram(t *testing.T) {
	picture := diagram()
	path := filepath.Join("..", "..", "docs", "architecture.svg")
	if *writeDiagram {
		if err := os.WriteFile(path, picture, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if have, err := os.ReadFile(path); err != nil || !bytes.Equal(have, picture) {
		t.Errorf("docs/architecture.svg is out of date: run make reference (%v)", err)
	}
}

// diagram draws a row for each floor, with a box for each area.
func diagram() []byte {
	const boxHeight, gap, width = 42, 8, 848
	var body bytes.Buffer
	y := gap

	for _, floor := range floors {
		boxWidth := (width-gap)/len(floor) - gap
		for i, a := range floor {
			x := gap + i*(boxWidth+gap)
			class := "public"
			if isUnder("internal", a.dir) {
				class = "internal"
			}
			fmt.Fprintf(&body, `<rect class="%s" x="%d" y="%d" width="%d" height="%d" rx="5"/>`, class, x, y, boxWidth, boxHeight)
			fmt.Fprintf(&body, `<text class="name" x="%d" y="%d">%s</text><text x="%[1]d" y="%[4]d">%s</text>`+"\n", x+boxWidth/2, y+18, a.dir, y+34, a.purpose)
		}
		y += boxHeight + gap
	}

	return fmt.Appendf(nil, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" width="%[1]d">
<style>
text { font: 12px sans-serif; text-anchor: middle; fill: #39424e }
.name { font: bold 13px ui-monospace, monospace }
rect { fill: #fff; stroke: #5b7fa6 }
.internal { fill: #e8eef5 }
</style>
<rect width="100%%" height="100%%" style="stroke: none"/>
%[3]s</svg>
`, width, y, body.String())
}
