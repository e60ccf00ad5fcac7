version: "2"

run:
  build-tags: [long]
  allow-parallel-runners: true

linters:
  enable: # in addition to errcheck, govet, ineffassign, staticcheck and unused
    - depguard
    - errorlint
    - fatcontext
    - forbidigo
    - gochecknoinits
    - gocritic
    - misspell
    - nolintlint
    - revive
    - unconvert
    - unparam
    - usestdlibvars
    - wastedassign
  settings:
    depguard:
      rules:
        # Imports between our own modules are checked against the import graph by each module's
        # imports_test.go.
        superseded:
          deny:
            - { pkg: log$, desc: use log/slog }
            - { pkg: math/rand$, desc: use math/rand/v2 }
            - { pkg: github.com/pkg/errors, desc: use errors and fmt }
        kits:
          files:
            - $all
            - "!$test"
            - "!**/certify/**"
            - "!**/logstoretest/**"
            - "!**/transporttest/**"
            - "!**/certify/**"
            - "!**/bench/**"
            - "!**/robustness/**"
          deny:
            - { pkg: github.com/forkbikash/keyval/rafttransport/transporttest, desc: kits are for tests }
            - { pkg: github.com/forkbikash/keyval/logstore/logstoretest, desc: kits are for tests }
    errcheck:
      exclude-functions: # no data is lost if closing a connection fails
        - (net.Conn).Close
        - (net.Listener).Close
    errorlint:
      errorf: false # wrapping an error makes it part of the API
    forbidigo:
      analyze-types: true
      forbid:
        # Leases, reads and retries use the monotonic clock, which cannot be set. These
        # functions drop the monotonic reading.
        - pattern: ^time\.Time\.(Unix|UnixMilli|UnixMicro|UnixNano|Round|Truncate|UTC|Local|In)$
          msg: it uses the wall clock, which can jump
        - pattern: ^time\.(Unix|UnixMilli|UnixMicro|Date|Parse|ParseInLocation)$
          msg: it uses the wall clock, which can jump
        # Node.State hands out the live state. A change that bypasses the log makes replicas diverge.
        - pattern: ^fsm\.State\.Apply
          msg: only the log may change a node's state
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: context-as-argument
        - name: deep-exit
        - name: early-return
        - name: error-naming
        - name: error-strings
        - name: exported
        - name: unexported-return
        - name: unused-parameter
        - name: var-declaration
    staticcheck:
      checks: [all, -QF*] # a quick fix is a suggestion, not a finding

  exclusions:
    rules:
      - linters: [forbidigo]
        path-except: ^(core|client)/
        text: wall clock
      # These apply the log, or entries to states of their own.
      - linters: [forbidigo]
        path: ^(core/(fsm|node|internal/feedtest)|apps/keyval/internal/(backup/archive|cli/backups))/
        text: only the log
      - linters: [forbidigo]
        path: _test\.go$
      # These stand for other people's programs.
      - path: ^(examples/embedded/main|apps/keyval/(embedded|keyvalmetrics)/(example|process)_test)\.go$
        text: import 'log'|Close` is not checked
      # Users have X25519 keys, and Debian 12's age-keygen creates no others.
      - linters: [staticcheck]
        text: age\.(GenerateX25519Identity|ParseRecipients) is deprecated

formatters:
  enable:
    - gofumpt

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
