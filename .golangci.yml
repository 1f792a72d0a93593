# Few linters, each for a class of mistake that has cost somebody a night.
#
# Left out on purpose:
#   - funlen, gocyclo and their kin: size is judged in review, by whether a function reads well.
#   - wrapcheck, err113: errors are wrapped once with the operation, not at every return.
#   - exhaustruct: a zero field means something here, and is documented.
#   - gosec: nearly all its findings are conversions that the bounds in limits.go already exclude.
#   - errcheck: closing what was read and writing to a terminal fail without a remedy;
#     what must not fail unnoticed (stores, streams) is checked by hand and by fault tests.
#   - testifylint, paralleltest: taste.
version: "2"

linters:
  default: none
  enable:
    - copyloopvar
    - errname
    - errorlint
    - exhaustive
    - forbidigo
    - godot
    - govet
    - ineffassign
    - lll
    - misspell
    - nilerr
    - nolintlint
    - revive
    - staticcheck
    - thelper
    - unconvert
    - unparam
    - unused
    - usetesting
  settings:
    errorlint:
      errorf-multi: true
    exhaustive:
      # A silent default is how a new kind goes unhandled.
      default-signifies-exhaustive: false
      check: [switch]
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^time\.(Now|Since|Until|Sleep|After|AfterFunc|NewTimer|NewTicker|Tick)$
          msg: "time is an argument: use the clocks.Clocks that are handed in"
        - pattern: ^(fmt\.Print.*|print|println)$
          msg: "write to the writer that is handed in, or log"
    godot:
      scope: declarations
    lll:
      line-length: 140
      tab-width: 1
    nolintlint:
      require-explanation: true
      require-specific: true
    revive:
      rules:
        - name: blank-imports
        - name: context-as-argument
        - name: dot-imports
        - name: empty-block
        - name: error-naming
        - name: error-return
        - name: error-strings
        - name: exported
          arguments: [disableStutteringCheck]
        - name: increment-decrement
        - name: indent-error-flow
        - name: package-comments
        - name: range
        - name: receiver-naming
        - name: redefines-builtin-id
        - name: superfluous-else
        - name: time-naming
        - name: unreachable-code
        - name: unused-parameter
        - name: var-declaration
    staticcheck:
      # ST1000 and ST1020-22 (comments) are revive's.
      checks: ["all", "-ST1000", "-ST1003", "-ST1020", "-ST1021", "-ST1022"]
    thelper:
      tb:
        name: false
      test:
        first: true
        name: false
        begin: false
      benchmark:
        begin: false
      fuzz:
        begin: false
  exclusions:
    generated: strict
    rules:
      # Commands, their libraries and the files of the audit log live at the edge: they read the real clock and print.
      - path: ^(cmd|e2e|tools|docs/examples|transport/certs/pki|nodes/audit/auditlog)/
        linters: [forbidigo]
      # "EventQueued: Path, Session, ..." reads better than a sentence in a closed set.
      - linters: [revive]
        text: should be of the form
      # A Reason is an error for errors.Is, and belongs to one of the eight Err variables.
      - path: ^client/errors\.go$
        linters: [errname]
        text: "`Reason"
      # A test looks at the events it is about.
      - path: _test\.go$
        linters: [exhaustive]
      - path: _test\.go$
        linters: [unparam]
        # Interfaces are met with parameters that a fake has no use for.
      - path: _test\.go$
        linters: [revive]
        text: unused-parameter

formatters:
  enable:
    - gci
    - gofumpt
  settings:
    gci:
      sections:
        - standard
        - default
        - prefix(lockstep)
      custom-order: true
    gofumpt:
      module-path: lockstep
  exclusions:
    generated: strict

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
