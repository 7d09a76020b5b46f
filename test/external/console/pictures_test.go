package console_test

import (
	"bytes"
	"flag"
	"fmt"
	"image"
	"image/color"
	"image/png"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

var (
	screenshotDir = flag.String("pictures", "", "directory for pictures of the console")
	allVariants   = flag.Bool("everyway", false, "take screenshots of all views for review, also in dark mode and at phone width")
	history       = flag.Duration("history", time.Minute, "how long the cluster is under load before its charts are pictured")
)

// maxScreenshotBytes is the maximum size of a screenshot, in bytes.
const maxScreenshotBytes = 200_000

// phoneWidth is the width of a phone's screen, in CSS pixels.
const phoneWidth = 390

// launchDev starts a `conclave dev` cluster, which has all features of a real one.
func launchDev(t *testing.T) (*member, *authority) {
	t.Helper()
	dir := t.TempDir()
	dev := testproc.Launch(t, "dev", dir, conclave(t, "dev", "--dir", filepath.Join(dir, "demo"))...)
	t.Cleanup(dev.Stop)
	url := awaitMatch(dev, `(?s)\nm1 +\w+ +(https://\S+).*Ctrl-C`)

	a := &authority{t: t, dir: t.TempDir()}
	for from, to := range map[string]string{"ca.crt": "ca.pem", "root.crt": "root.pem", "root.key": "root-key.pem"} {
		pem, err := os.ReadFile(filepath.Join(dir, "demo", from))
		if err == nil {
			err = os.WriteFile(a.file(to), pem, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	m := &member{t: t, name: "m1", url: url, api: a.client("root")}
	m.clientFlags = []string{"--command-timeout", "1m", "--dial-timeout", "1m", "--endpoints", m.url, "--cacert", a.file("ca.pem"), "--cert", a.file("root.pem"), "--key", a.file("root-key.pem")}
	return m, a
}

// launchShop starts three members as in production: with the built-in CA, backups and an audit log.
func launchShop(t *testing.T) ([]*member, *authority) {
	t.Helper()
	c := testproc.NewCluster(t, 3)
	for i, host := range c.Members { // the pictures show the addresses
		host.IP = fmt.Sprint("127.0.0.", i+1)
		host.Host = host.IP
		host.PeerPort = "2380"
		host.ClientPort = "2379"
	}
	return launchAsShop(t, c, "--backup-to", "file://"+t.TempDir()+"?shared=true", "--backup-continuous", "--backup-max-loss", "1s")
}

// launchAsShop starts the members of a cluster with the settings of launchShop. Flags override them.
func launchAsShop(t *testing.T, c *testproc.Cluster, flags ...string) ([]*member, *authority) {
	t.Helper()
	a := &authority{t: t, dir: t.TempDir()}
	offline := &member{t: t}
	offline.run("cluster-secret", "new", "--out", a.file("secret"))
	c.Secret = a.file("secret")

	var members []*member
	for _, host := range c.Members {
		host.Launch(append([]string{"--enable-console", "--initial-cluster-token", "shop-production",
			"--host-key-file", filepath.Join(host.Home, "host.key"),
			"--backup-to", filepath.Join(host.Home, "backups"), "--audit-log", filepath.Join(host.Home, "audit.log")}, flags...)...)
		members = append(members, &member{t: t, name: host.Name, url: host.ClientURL(), dir: host.Home, proc: host.Proc})
	}

	members[0].await("a certificate for root", func() bool {
		_, err := testproc.Try("", "", conclave(t, "cert", "issue", "--profile", "client", "--cn", "root", "--out", a.dir,
			"--cluster-secret-file", c.Secret, "--data-dir", c.Members[0].DataDir)...)
		return err == nil
	})

	for _, m := range members {
		m.api = a.client("root")
		m.clientFlags = []string{"--command-timeout", "1m", "--endpoints", m.url, "--cacert", a.file("ca.pem"), "--cert", a.file("root.pem"), "--key", a.file("root-key.pem")}
		m.awaitReady()
	}
	return members, a
}

// writeSampleData writes the sample data of a small shop.
func writeSampleData(t *testing.T, m *member) {
	t.Helper()
	for _, kv := range [][2]string{
		{"/config/shop/currency", "EUR"}, {"/config/shop/languages", `["de","en","fr"]`},
		{"/config/shop/limits", `{"basket":50,"requests_per_second":200}`},
		{"/config/shop/limits", `{"basket":50,"requests_per_second":500}`},
		{"/config/shop/limits", `{"basket":80,"requests_per_second":500,"burst":900}`},
		{"/config/mail/from", "shop@example.com"}, {"/config/mail/server", "mail.example.com:587"},
		{"/config/features/new-checkout", "on"}, {"/config/features/gift-cards", "off"}, {"/version", "2026.12.3"},
	} {
		m.run("put", kv[0], kv[1])
	}

	m.put(12_000, func(i int) (string, string) {
		return fmt.Sprint("/products/", 10_000+i), fmt.Sprintf(`{"stock":%d,"price":%d.99}`, i*7%120, i%90)
	})

	m.run("cert", "issue", "--profile", "client", "--cn", "alice", "--out", t.TempDir())
	lease := strings.Fields(m.run("lease", "grant", "3600"))[1]
	for i := range 4 {
		m.run("put", "--lease", lease, fmt.Sprintf("/services/web/10.0.0.%d", i+11), `{"port":8080}`)
	}

	for _, line := range []string{"role add shop", "role grant-permission shop readwrite /config/shop/ --prefix",
		"role add operator", "role grant-permission operator read /config/ --prefix", "role grant-permission operator readwrite /services/ --prefix",
		"user add alice --no-password", "user grant-role alice shop", "user add bob --no-password", "user grant-role bob operator"} {
		m.run(strings.Fields(line)...)
	}

	for _, line := range []string{"lock --ttl 600 jobs/nightly-report", "lock --ttl 600 jobs/nightly-report", "lock --ttl 600 jobs/nightly-report", "lock --ttl 600 jobs/backup",
		"elect shop/leader shop-1.example.com", "elect shop/leader shop-2.example.com"} {
		testproc.Launch(t, "holder", t.TempDir(), conclave(t, slices.Concat(m.clientFlags, strings.Fields(line))...)...)
		time.Sleep(200 * time.Millisecond) // so that they queue in this order
	}
}

// Empty pages look finished, too.
func TestPictures_bare(t *testing.T) {
	if !*allVariants {
		testkit.SkipManual(t, "-everyway takes screenshots of empty pages")
	}
	captureEmptyViews(t)
}

func TestPictures(t *testing.T) {
	if *screenshotDir == "" {
		testkit.SkipManual(t, "make record T=screenshots takes the screenshots in docs/")
	}
	members, a := launchShop(t)
	m := members[0]
	writeSampleData(t, m)
	m.run("join-token", "create", "--user", "bob", "--out", filepath.Join(t.TempDir(), "bob.token"))

	done := make(chan struct{})
	go generateLoad(m, done)
	defer close(done)
	time.Sleep(*history)

	b := launchBrowser(t, a.browserSetup([]string{m.url}, "root"))
	visit := func(fragment, text string) *page {
		p := b.open(t, m.url+"/console/#"+fragment)
		p.awaitText(text)
		time.Sleep(time.Second) // wait for the counts to load
		return p
	}

	type view struct{ name, place, text string }
	views := []view{
		{"cluster", "cluster", "no problems found"},
		{"history", "keys?prefix=/config/shop/&key=/config/shop/limits&past=1", "all changes since"},
		{"leases", "leases", "shop/leader"},
	}
	if *allVariants {
		views = append(views, view{"keys", "keys?prefix=/config/shop/&key=/config/shop/limits", "basket"}, view{"keys-all", "keys", "jobs"},
			view{"sizes", "keys?prefix=/&report=sizes", "sort by"}, view{"changes", "keys?prefix=/config/&report=changes", "all changes"},
			view{"access", "access?who=alice&key=/config/shop/limits", "operator"}, view{"certificates", "certificates", "alice"},
			view{"backups", "backups", "restorable to"}, view{"audit", "audit?method=access", "granted role"})
	}
	for _, v := range views {
		visit(v.place, v.text).screenshots(v.name)
	}
	if !*allVariants {
		return
	}

	for name, v := range map[string][2]string{
		"delete": {"keys?prefix=/config/", "delete these keys"}, "add-client": {"certificates", "add a client"},
		"revoke": {"certificates", "revoke the certificate of root"},
	} {
		p := visit(v[0], "")
		p.click("button", v[1])
		p.awaitText("cancel")
		if name == "add-client" {
			p.fill("textbox", "^user$", "checkout")
			p.fill("textbox", "^prefix 1$", "/orders/")
			p.awaitText("gains read and write")
		}
		p.screenshots(name)
	}

	m.run("cert", "issue", "--profile", "client", "--cn", "bob", "--out", a.dir)
	user := launchBrowser(t, a.browserSetup([]string{m.url}, "bob")).open(t, m.url+"/console/#keys")
	user.awaitText("you can read")
	user.screenshots("keys-user")

	members[2].kill()
	visit("cluster", "degraded: 2 of 3").screenshots("cluster-degraded")
	members[1].kill()
	visit("cluster", "writes fail").screenshots("cluster-no-quorum")
}

// captureEmptyViews takes screenshots of the sign-in page and of an empty cluster.
func captureEmptyViews(t *testing.T) {
	t.Helper()
	a := newAuthority(t)
	_, console := a.launchMember()
	p := launchBrowser(t, a.browserSetup(nil)).open(t, console+"/console/")
	p.awaitText("The session is kept only in this page")
	p.screenshots("signin")

	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	for _, id := range []string{"cluster", "keys", "leases", "access", "certificates", "backups", "audit"} {
		p := sharedBrowser(t).open(t, m.url+"/console/#"+id)
		time.Sleep(2 * time.Second) // wait for the responses
		p.screenshots(id + "-bare")
	}
}

// generateLoad generates reads and writes at a varying rate.
func generateLoad(m *member, done <-chan struct{}) {
	begun := time.Now()
	tick := time.NewTicker(25 * time.Millisecond)
	defer tick.Stop()

	for i := 0; ; i++ {
		select {
		case <-done:
			return
		case <-tick.C:
		}

		seconds := time.Since(begun).Seconds()
		// Two slow waves vary the probability of a request, so that the charts are not flat.
		demand := 0.6 + 0.2*math.Sin(seconds/70) + 0.1*math.Sin(seconds/19)
		// Errors are ignored: the pictures include outages.
		if rand.Float64() < demand {
			go func() {
				_ = m.post("kv/range", map[string]any{"key": fmt.Append(nil, "/products/", 10_000+i%12_000)}, nil)
			}()
		}
		if rand.Float64() < demand/3 {
			order := bytes.Repeat([]byte(`{"product":10042,"quantity":1}`+"\n"), 12)
			go func() {
				_ = m.post("kv/put", map[string]any{"key": fmt.Append(nil, "/orders/", 100_000+i), "value": order}, nil)
			}()
		}
	}
}

func (p *page) screenshots(name string) {
	p.t.Helper()
	p.screenshot(name, 1280, "light")
	if *allVariants {
		p.screenshotVariants(name)
	}
	p.assertNoErrors()
	p.do(chromedp.Navigate("about:blank")) // the page stops polling
}

func (p *page) screenshotVariants(name string) {
	p.t.Helper()
	p.screenshot(name+"-dark", 1280, "dark")
	p.screenshot(name+"-phone", phoneWidth, "light")
	p.screenshot(name+"-phone-dark", phoneWidth, "dark")
}

// setColorScheme sets the color scheme that the user prefers: light or dark.
func (p *page) setColorScheme(scheme string) {
	p.t.Helper()
	if _, err := chromedp.Call(p.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}}); err != nil {
		p.t.Fatal(err)
	}
}

// screenshot saves a screenshot as console-NAME.png.
func (p *page) screenshot(name string, width int64, scheme string) {
	p.t.Helper()
	p.setColorScheme(scheme)
	p.do(chromedp.EmulateViewport(width, 720))
	p.do(chromedp.EmulateViewport(width, eval[int64](p, `document.documentElement.scrollHeight`))) // the sidebar fills the window
	time.Sleep(300 * time.Millisecond)                                                             // the page is drawn again
	if pageWidth := eval[int64](p, `document.documentElement.scrollWidth`); pageWidth > width {
		p.t.Errorf("%s: the page is %d pixels wide, but the window only %d", name, pageWidth, width)
	}

	shot, err := chromedp.Run(p.ctx, chromedp.FullScreenshot(100))
	if err != nil {
		p.t.Fatal(err)
	}

	encoded := shot
	if !*allVariants { // screenshots from -everyway are only for review, so their size does not matter
		encoded = compressScreenshot(p.t, shot)
	}
	if len(encoded) > maxScreenshotBytes && !*allVariants {
		p.t.Errorf("%s has %d bytes, more than %d", name, len(encoded), maxScreenshotBytes)
	}

	if err := os.WriteFile(filepath.Join(*screenshotDir, "console-"+name+".png"), encoded, 0o644); err != nil {
		p.t.Fatal(err)
	}
}

// compressScreenshot encodes a screenshot with a reduced palette, which suffices for text.
func compressScreenshot(t testing.TB, shot []byte) []byte {
	t.Helper()
	original, err := png.Decode(bytes.NewReader(shot))
	if err != nil {
		t.Fatal(err)
	}

	count := map[color.Color]int{}
	for y := range original.Bounds().Dy() {
		for x := range original.Bounds().Dx() {
			count[quantize(original.At(x, y))]++
		}
	}

	// The palette has the 256 most frequent colors.
	palette := color.Palette{}
	for len(palette) < 256 && len(count) > 0 {
		var mostFrequent color.Color
		for c, n := range count {
			if mostFrequent == nil || n > count[mostFrequent] {
				mostFrequent = c
			}
		}
		palette = append(palette, mostFrequent)
		delete(count, mostFrequent)
	}

	paletted := image.NewPaletted(original.Bounds(), palette)
	index := map[color.Color]uint8{}
	for y := range original.Bounds().Dy() {
		for x := range original.Bounds().Dx() {
			c := quantize(original.At(x, y))
			i, known := index[c]
			if !known {
				i = uint8(palette.Index(c))
				index[c] = i
			}
			paletted.SetColorIndex(x, y, i)
		}
	}

	var b bytes.Buffer
	if err := (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&b, paletted); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// quantize rounds each channel of a color to a multiple of four. White is unchanged.
func quantize(c color.Color) color.Color {
	r, g, b, _ := c.RGBA()
	step := func(v uint32) uint8 { return uint8(min(255, (v>>8+2)/4*4)) }
	return color.RGBA{step(r), step(g), step(b), 255}
}
