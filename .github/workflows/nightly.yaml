name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    runs-on: ubuntu-latest
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - uses: actions/setup-node@v6
        with:
          node-version: "26"
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - name: install Maven 3.10, using the runner's Maven
        run: |
          mvn -B -q dependency:unpack -Dartifact=org.apache.maven:apache-maven:3.10.3:tar.gz:bin -DoutputDirectory="$RUNNER_TEMP" \
            -DmarkersDirectory="$RUNNER_TEMP/markers"
          echo "$RUNNER_TEMP/apache-maven-3.10.3/bin" >> "$GITHUB_PATH"
      - run: .ci/install nightly
      - name: make nightly, as root because some tests change users and mount disks
        run: |
          sudo git config --system --add safe.directory "$PWD"
          sudo env "PATH=$PATH" make --keep-going nightly vulncheck
      - name: new findings from fresh random input (not regressions)
        if: always()
        run: "! grep . bin/nightly-findings.txt"
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: failures
          path: |
            sim-failures
            chaos-failures
            bin/stress.json
            **/testdata/fuzz
