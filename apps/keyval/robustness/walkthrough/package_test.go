//go:build linux && long

package walkthrough

import (
	"flag"
	"strings"
	"testing"
)

var oldPackages = flag.String("old-packages", "", "the packages of the last release")

const (
	installPage = "docs/install.md"
	single      = "192.168.0.1"
	ready       = "keyval ready -wait 60s"
	runJobs     = "systemctl start keyval-backup keyval-archive-verify"
	mainPIDs    = "systemctl show -P MainPID keyval keyval-archive | grep ."
)

// A packageManager has the commands of the install page, and the flags that the tests add.
type packageManager struct {
	install, remove, flags string
	reinstall, downgrade   string
}

var packageManagers = map[string]packageManager{
	"deb": {"sudo apt install ./keyval_*_amd64.deb", "sudo apt remove keyval", "-y", "--reinstall", "--allow-downgrades -o Dpkg::Options::=--force-confold"},
	// On Debian, rpm does not know what is installed.
	"rpm": {"sudo rpm -U keyval-*.x86_64.rpm", "sudo rpm -e keyval", "--nodeps", "--replacepkgs", "--oldpackage"},
}

// documented returns a command, after checking that the install page shows it.
func (s *session) documented(text string) string {
	s.t.Helper()
	if !strings.Contains(read(s.t, installPage), "\n"+text+"\n") {
		s.t.Errorf("%s does not show %s", installPage, text)
	}
	return text
}

// installFrom installs the package in /share/DIR. A question fails, because there is no input.
func (s *session) installFrom(m packageManager, dir, flags string, want ...string) {
	s.t.Helper()
	s.do(single, "cd /share/"+dir+" && "+s.documented(m.install)+" "+m.flags+" "+flags, want...)
}

// replacePackage checks that another package keeps the settings and the data, and restarts the services.
func (s *session) replacePackage(m packageManager, dir, flags string) {
	s.t.Helper()
	s.do(single, "sha256sum /etc/keyval*.env >sums && "+mainPIDs+" >pids")
	s.installFrom(m, dir, flags)
	s.do(single, "sha256sum -c sums && ! "+mainPIDs+" | grep -xFf pids")
	s.do(single, ready)
	s.do(single, "keyval get shop/currency", "EUR")
	s.do(single, runJobs)
}

func (s *session) startArchiver() {
	s.t.Helper()
	s.do(single, "systemctl enable --now keyval-archive keyval-archive-verify.timer keyval-backup.timer")
	s.await(single, "keyval doctor | grep 'can be restored'")
}

// All services work on one machine with the default settings.
func TestPackage(t *testing.T) {
	for name, m := range packageManagers {
		t.Run(name, func(t *testing.T) {
			s := boot(t, 1)
			s.installFrom(m, "new", "", "...systemctl enable --now keyval...")
			s.do(single, "systemctl show -P ActiveState keyval", "inactive")
			s.do(single, "systemd-analyze verify --man=no /usr/lib/systemd/system/keyval*", "")
			s.do(single, "stat -c %a /etc/keyval*.env /var/{lib,log}/keyval", "600", "600", "600", "700", "700")
			s.do(single, "ls /usr/share/{man/man1/keyval.1.gz,doc/keyval/copyright,bash-completion/completions/keyval}")
			s.do(single, s.documented("sudo systemctl enable --now keyval")+" && "+ready)
			s.do(single, "keyval put shop/currency EUR")
			s.do(single, "echo ARCHIVE=/var/lib/keyval-archive >>/etc/keyval-archive.env")
			s.startArchiver()

			s.do(single, mainPIDs+" >pids && systemctl kill -s HUP keyval keyval-archive")
			s.do(single, runJobs+" && keyval backup verify /var/lib/keyval-backup/*.backup")
			s.checkSandboxes()
			s.do(single, ready+" && "+mainPIDs+" | diff pids -")

			s.do(single, "echo KEYVAL_AUDIT_LOG=/var/log/keyval/audit.log >>/etc/keyval.env")
			s.do(single, "systemctl kill --kill-who=main -s KILL keyval")
			s.await(single, "ls /var/log/keyval/audit.log && "+ready)
			s.replacePackage(m, "new", m.reinstall)
			s.await(single, `journalctl -o cat | grep -E '^Stopping keyval(-archive)?\.service' | head -n 1 | grep archive`)
			s.do(single, "systemctl show -P ActiveEnterTimestampMonotonic keyval keyval-archive | grep . | sort -nc")

			if name == "deb" { // rpm only warns if a script fails
				s.do(single, "systemctl mask keyval-archive && dpkg -i /share/new/*.deb && "+ready)
				s.do(single, "systemctl unmask keyval-archive && systemctl start keyval-archive")

				// An upgrade fails until the node runs again.
				s.do(single, "echo KEYVAL_LOG_STORE=wrong >>/etc/keyval.env && ! dpkg -i /share/new/*.deb")
				s.do(single, "sed -i /=wrong/d /etc/keyval.env && ! dpkg --configure -a 2>&1", "...the node has failed...")
				s.do(single, "systemctl start keyval && dpkg --configure -a && "+ready)
			}

			// The removal also stops a backup that hangs.
			s.do(single, "echo 'sleep 1h' >/opt/upload && systemctl start --no-block keyval-backup")
			s.await(single, "pgrep -u keyval sleep")
			s.do(single, s.documented(m.remove)+" "+m.flags, "...enable them again...", "...the data is still in /var/lib/keyval...")
			s.do(single, "! pgrep -u keyval && test ! -e /usr/bin/keyval && find /etc/systemd -name 'keyval*'", "")
			s.do(single, "ls /var/lib/keyval/keyval.json && grep ^KEYVAL_AUDIT_LOG /etc/keyval.env*")
			if name == "deb" {
				s.do(single, "dpkg-query -Wf '${Conffiles}' keyval", "") // dpkg may ask about each
				s.do(single, "mount --bind /var/lib/keyval /var/lib/keyval")
				s.do(single, s.documented("sudo apt purge keyval")+" -y", "...deleted the data in /var/lib/keyval...")
				s.do(single, "ls -A /var/lib/keyval && find /etc -name 'keyval*'", "")
				s.do(single, "ls /var/log/keyval/audit.log /var/lib/keyval-backup/*.backup /var/lib/keyval-archive/*")

				const purge = "dpkg -i /share/new/*.deb && dpkg --purge keyval"
				s.do(single, "umount /var/lib/keyval && "+purge, "...had no data...")
				s.do(single, "ln -sT /opt /var/lib/keyval && "+purge+" && ls /opt/upload", "...the data is still in /opt...")
			}
		})
	}
}

// checkSandboxes runs a script under the unit of each backup service. It must have a home and the files
// that were given to keyval, but none of the node's. A job must survive SIGHUP; the archiver ignores it by itself.
func (s *session) checkSandboxes() {
	s.t.Helper()
	s.do(single, `set -e
node=/proc/$(systemctl show -P MainPID keyval)
secrets="/var/lib/keyval/keyval.json $node/root/var/lib/keyval/keyval.json $node/environ /var/log/keyval/old.log"
install -m 600 -o keyval /dev/null /var/log/keyval/old.log
ls $secrets
install -m 600 -o keyval /dev/null /opt/by-user
install -m 640 -g keyval /dev/null /opt/by-group
cat >/opt/check <<END
test \$1 = keyval-archive || kill -HUP 0
test -w ~
cat /opt/by-user /opt/by-group
for file in $secrets; do if head -c 0 \$file; then echo "can read \$file"; exit 1; fi; done
END
for unit in keyval-backup keyval-archive keyval-archive-verify; do
	sed -E "/^Restart=/d; s/^Type=.*/Type=oneshot/; s|^(ExecStart=(\S*nohup )?).*|\1/bin/sh -e /opt/check $unit|" \
		/usr/lib/systemd/system/$unit.service >/run/systemd/system/$unit-check.service
	systemctl start $unit-check
done`)
	// The whole job gets SIGHUP while it runs.
	s.do(single, `echo 'kill -HUP 0' >/opt/upload && echo 'COPY=sh /opt/upload' >>/etc/keyval-backup.env && systemctl start keyval-backup`)
}

// A secured node of the last release, whose backup services use the operator's files, is upgraded and
// downgraded again.
func TestPackageUpgrade(t *testing.T) {
	if *oldPackages == "" {
		t.Skip("it needs the last release's packages: run make systemd-check")
	}
	for name, m := range packageManagers {
		t.Run(name, func(t *testing.T) {
			s := boot(t, 1)
			s.share(*oldPackages, "old")
			s.installFrom(m, "old", "")
			s.do(single, "echo KEYVAL_SECURE=true >>/etc/keyval.env && systemctl enable --now keyval && "+ready)
			s.await(single, "keyval login -token-file /var/lib/keyval/security/root.token https://localhost:11000")
			s.do(single, `set -e
keyval put shop/currency EUR
keyval status -o json | sed -n 's/.*"min_command_version": *\([0-9]*\).*/KEYVAL_MAX_FORMAT=\1/p' >>/etc/keyval.env
install -d -m 700 -o keyval /srv/archive
age-keygen | install -m 640 -g keyval /dev/stdin /srv/archive.key
tee -a /etc/keyval-backup.env /etc/keyval-archive.env <<END
KEYVAL_ENDPOINTS=https://localhost:11000
KEYVAL_TOKEN=$(cat /var/lib/keyval/security/root.token)
ARCHIVE=/srv/archive
RUN_FLAGS=-recipient $(age-keygen -y /srv/archive.key)
VERIFY_FLAGS=-identity /srv/archive.key
END`)
			s.startArchiver()
			s.do(single, runJobs)

			s.replacePackage(m, "new", "")
			s.do(single, "keyval put shop/shipping 4.90")
			s.await(single, "keyval archive list /srv/archive | grep 'to r2$'")
			s.replacePackage(m, "old", m.downgrade)
			s.replacePackage(m, "new", "")
			s.checkSandboxes()
		})
	}
	t.Run("machine that never had the old package", func(t *testing.T) {
		s, m := bootInstalled(t, 1), packageManagers["deb"]
		s.share(*oldPackages, "old")
		s.do(single, "echo KEYVAL_ID=node7 >>/etc/keyval.env")
		s.installFrom(m, "old", m.downgrade)
		s.do(single, "grep node7 /etc/keyval.env")
	})
}
