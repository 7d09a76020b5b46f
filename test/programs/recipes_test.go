package programs

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

func (s *site) startTraefik() *app {
	a := s.newApp("Traefik", "root")
	a.put = "traefik/http/middlewares/test/addPrefix/prefix /%s"
	a.read = func() (string, error) { return get("http://127.0.0.1:8080/api/http/middlewares") }
	a.start(filepath.Join(*tools, "traefik"), "--configFile", testdata(s.t, "traefik.yaml"))
	return a
}

func (s *site) startCoreDNS() {
	a := s.newApp("CoreDNS", "root")
	a.put = `/skydns/test/example/app '{"text": "%s"}'`
	a.read = func() (string, error) { return a.try("dig @127.0.0.1 -p 1053 +tries=1 +time=2 app.example.test TXT") }
	a.start(filepath.Join(*tools, "coredns"), "-conf", testdata(s.t, "Corefile"))
}

func (s *site) startPatroni() {
	a := s.newApp("Patroni", "postgres")
	a.put = `/service/demo/config '{"loop_wait": 1, "marker": "%s"}'`
	a.read = func() (string, error) {
		if _, err := get("http://127.0.0.1:8008/primary"); err != nil {
			return "", err
		}
		return get("http://127.0.0.1:8008/config")
	}

	settings, err := os.ReadFile(testdata(s.t, "patroni.yaml"))
	testkit.Must(s.t, err)
	file := a.write("patroni.yaml", string(settings))
	a.run("chown postgres .")
	a.start("setpriv", "--reuid", "postgres", "--regid", "postgres", "--clear-groups", "patroni", file)

	// Its bootstrap would overwrite a marker.
	testkit.UntilNoError(s.t, *lifetime, "Patroni's bootstrap", func() error {
		_, err := a.read()
		return err
	})
}

func (s *site) startJava() {
	a := s.newApp("Java", "root")
	a.put = "/app/java %s"
	a.read = func() (string, error) {
		last := testproc.Tail(a.output(), 2)
		match := regexp.MustCompile(`"value":\s*"(.*?)"`).FindStringSubmatch(last)
		if match == nil {
			return last, nil
		}
		value, err := base64.StdEncoding.DecodeString(match[1])
		return string(value), err
	}

	recipe := manual(s.t, "programs.md").Section("Java")
	a.write("update-keystores", recipe.BlockWith("keytool"))
	a.hook = find(s.t, recipe.Text, "Run `(.+?)` once")
	a.run(a.hook)

	testproc.Run(s.t, a.dir, "javac", "-d", ".", testdata(s.t, "Client.java"))
	options := strings.Fields(a.adapt(recipe.BlockWith("-Djavax")))
	a.start(slices.Concat([]string{"java"}, options, []string{"Client"}, strings.Split(endpoints, ","))...)
}

func (s *site) startHAProxy() {
	a := s.newApp("HAProxy", "root")
	a.reload = syscall.SIGUSR2

	recipe := manual(s.t, "programs.md").Section("HAProxy")
	a.run(recipe.BlockWith("ln -s"))
	file := a.write("haproxy.cfg", recipe.BlockWith("mode http")+recipe.BlockWith("mode tcp"))
	a.start("haproxy", "-W", "-db", "-n", "100", "-f", file)

	a.watchThrough("http://127.0.0.1:23790")
	a.run(`curl -fsS http://127.0.0.1:23790/v3/kv/range -d '{"key": "L2FwcC8="}'`)
}

func (s *site) startNginx() {
	a := s.newApp("nginx", "root")
	a.reload = syscall.SIGHUP

	recipe := manual(s.t, "programs.md").Section("nginx").BlockWith("grpc_pass")
	file := a.write("nginx.conf", replace(s.t, recipe, "http {", "http { access_log off;"))
	a.start("nginx", "-e", "stderr", "-c", file, "-g", a.adapt("daemon off; pid /etc/myapp/pid;"))

	a.watchThrough("http://127.0.0.1:23791")
}

// watchThrough gives a proxy a client, whose one watch must last for the whole test.
func (a *app) watchThrough(url string) {
	key := "/app/" + a.name
	testproc.Retry(a.t, a.dir, "", "conclave", "get", key, "--endpoints", url)
	watch := testproc.Launch(a.t, a.name+"-watch", a.dir, "conclave", "watch", key, "--rev", "1", "--endpoints", url)

	a.put = key + " %s"
	a.read = func() (string, error) {
		_, err := a.try("conclave get " + key + " --endpoints " + url)
		return watch.Output(), err
	}
}
