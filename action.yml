name: ackmark
description: Run a replication benchmark, fail on a regression, and keep a history on a branch

inputs:
  workload:
    description: A shipped workload or a workload file
    default: ci
  set:
    description: Overrides of workload keys, one KEY=VALUE per line; name=NAME gives a job of a matrix its own history
    default: ""
  data:
    description: Directory on the disk to measure
    default: "."
  bootstrap:
    description: HOST:PORT of a running Kafka cluster to measure instead of starting brokers
    default: ""
  program:
    description: An ackmark executable or the archive of `make dist`; without it the action's version is built with cargo, once, and kept for later jobs
    default: ""
  against:
    description: Another ackmark build to run alternately with, instead of judging against the history
    default: ""
  gate-flags:
    description: Flags for `ackmark gate`, separated by spaces, such as --max-regression 20%
    default: ""
  allow:
    description: Differences to accept, as for `ackmark gate --allow`
    default: ""
  history-branch:
    description: Branch of `origin` for the history and trend pages; created if missing
    default: ackmark-history
  record:
    description: Whether the run joins the history (true, false, or auto for pushed, scheduled and dispatched jobs of the default branch)
    default: auto
  accept:
    description: Pass, and if this run is recorded, make it the baseline of the figures that changed (true or false)
    default: "false"

outputs:
  verdict:
    description: no-regression, regression, inconclusive (fails only with --fail-on-inconclusive), accepted or not-compared
    value: ${{ steps.judge.outputs.verdict }}
  directory:
    description: Contains the result, summary.md, report.html, trend.html and the exports
    value: ${{ steps.install.outputs.work }}/out

runs:
  using: composite
  steps:
    - id: locate
      shell: bash
      run: '"$GITHUB_ACTION_PATH/scripts/action/locate.sh"'
      env:
        PROGRAM: ${{ inputs.program }}
    # A runner that keeps its disk has the program already. Any other gets it from GitHub's cache.
    # The commit is named, since an organisation may refuse actions that are named by a tag.
    - id: restore
      if: steps.locate.outputs.missing == 'true'
      uses: actions/cache/restore@0057852bfaa89a56745cba8c7296529d2fc39830 # v4.3.0
      continue-on-error: true
      with:
        path: ${{ steps.locate.outputs.path }}
        key: ${{ steps.locate.outputs.key }}
    - id: install
      shell: bash
      run: '"$GITHUB_ACTION_PATH/scripts/action/install.sh"'
      env:
        PROGRAM: ${{ inputs.program }}
    # Saved at once, because a job that ends with a regression would save nothing at its end.
    - id: save
      if: steps.install.outputs.built == 'true'
      uses: actions/cache/save@0057852bfaa89a56745cba8c7296529d2fc39830 # v4.3.0
      continue-on-error: true
      with:
        path: ${{ steps.locate.outputs.path }}
        key: ${{ steps.locate.outputs.key }}
    - id: measure
      shell: bash
      run: '"$GITHUB_ACTION_PATH/scripts/action/measure.sh"'
      env:
        WORK: ${{ steps.install.outputs.work }}
        WORKLOAD: ${{ inputs.workload }}
        SET: ${{ inputs.set }}
        DATA: ${{ inputs.data }}
        BOOTSTRAP: ${{ inputs.bootstrap }}
        AGAINST: ${{ inputs.against }}
    - id: judge
      shell: bash
      run: '"$GITHUB_ACTION_PATH/scripts/action/judge.sh"'
      env:
        WORK: ${{ steps.install.outputs.work }}
        RESULT: ${{ steps.measure.outputs.result }}
        BRANCH: ${{ inputs.history-branch }}
        AGAINST: ${{ inputs.against }}
        DATA: ${{ inputs.data }}
        ACCEPT: ${{ inputs.accept }}
        GATE_FLAGS: ${{ inputs.gate-flags }}
        ALLOW: ${{ inputs.allow }}
    - id: record
      shell: bash
      run: '"$GITHUB_ACTION_PATH/scripts/action/record.sh"'
      env:
        WORK: ${{ steps.install.outputs.work }}
        RESULT: ${{ steps.measure.outputs.result }}
        BRANCH: ${{ inputs.history-branch }}
        RECORD: ${{ inputs.record }}
        ACCEPT: ${{ inputs.accept }}
        DEFAULT_BRANCH: ${{ github.event.repository.default_branch }}
        ALLOW: ${{ inputs.allow }}
    # Last, so that a regression is recorded too.
    - id: conclude
      shell: bash
      run: exit "$STATUS"
      env:
        STATUS: ${{ steps.judge.outputs.status }}
