name: ackmark
description: Run a replication benchmark, fail on a regression, and keep a history on a branch

inputs:
  workload:
    description: The workload to run, as the name of a shipped workload or the path of a workload file; isr-events runs four workloads, and isr-cost runs `ackmark isr-cost`
    default: ci
  set:
    description: Overrides of workload keys, one KEY=VALUE per line; in a job matrix, name=NAME gives each job its own history
    default: ""
  data:
    description: Directory on the disk to measure
    default: "."
  bootstrap:
    description: HOST:PORT of a running Kafka cluster to measure instead of starting brokers
    default: ""
  drive-flags:
    description: Flags for `ackmark drive` with the input bootstrap, separated by spaces, such as --command-config FILE, or --max-write 1GB if the brokers have that much free space
    default: ""
  waive:
    description: Differences between what was asked and what runs that the job accepts, separated by commas, as for `--waive`
    default: ""
  program:
    description: Path of an ackmark executable or of the archive from `make dist`; by default, the action builds its own version with cargo and caches it for later jobs
    default: ""
  against:
    description: Path of another ackmark executable to compare with in interleaved runs, instead of comparing with the history
    default: ""
  gate-flags:
    description: Flags for `ackmark gate`, separated by spaces, such as --max-regression 20%
    default: ""
  allow:
    description: Kinds of difference from the baseline to accept, such as environment, as for `ackmark gate --allow`
    default: ""
  history-branch:
    description: Branch of `origin` for the history and trend pages; created if missing
    default: ackmark-history
  record:
    description: Whether to add the run to the history (true, false or auto); auto adds the runs of push, schedule and workflow_dispatch events on the default branch
    default: auto
  accept:
    description: Whether to accept a change (true or false); the job then passes, and a recorded run becomes the baseline of the metrics that changed
    default: "false"

outputs:
  verdict:
    description: The regression gate's verdict, which is no-regression, regression, inconclusive, accepted or not-compared; of several workloads, the worst. Not-compared fails the job if the workload or the cluster has changed, and inconclusive only with --fail-on-inconclusive
    value: ${{ steps.judge.outputs.verdict }}
  directory:
    description: The directory that contains the result, summary.md, report.html, trend.html and the exports
    value: ${{ steps.install.outputs.work }}/out

runs:
  using: composite
  steps:
    - id: locate
      shell: bash
      run: '"$GITHUB_ACTION_PATH/scripts/action/locate.sh"'
      env:
        PROGRAM: ${{ inputs.program }}
    # A runner with a persistent disk already has the program. Others restore it from GitHub's cache.
    # The action is pinned to a commit, since an organisation may forbid references by tag.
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
    # Save the cache now, because a job that fails on a regression would not save it at its end.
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
        DRIVE_FLAGS: ${{ inputs.drive-flags }}
        WAIVE: ${{ inputs.waive }}
        AGAINST: ${{ inputs.against }}
    - id: judge
      shell: bash
      run: '"$GITHUB_ACTION_PATH/scripts/action/judge.sh"'
      env:
        WORK: ${{ steps.install.outputs.work }}
        WORKLOAD: ${{ inputs.workload }}
        SET: ${{ inputs.set }}
        BRANCH: ${{ inputs.history-branch }}
        AGAINST: ${{ inputs.against }}
        DATA: ${{ inputs.data }}
        WAIVE: ${{ inputs.waive }}
        ACCEPT: ${{ inputs.accept }}
        GATE_FLAGS: ${{ inputs.gate-flags }}
        ALLOW: ${{ inputs.allow }}
    - id: record
      shell: bash
      run: '"$GITHUB_ACTION_PATH/scripts/action/record.sh"'
      env:
        WORK: ${{ steps.install.outputs.work }}
        BRANCH: ${{ inputs.history-branch }}
        RECORD: ${{ inputs.record }}
        ACCEPT: ${{ inputs.accept }}
        DEFAULT_BRANCH: ${{ github.event.repository.default_branch }}
        AGAINST: ${{ inputs.against }}
        GATE_FLAGS: ${{ inputs.gate-flags }}
        ALLOW: ${{ inputs.allow }}
    # The job fails only in this last step, so that a run with a regression is recorded too.
    - id: conclude
      shell: bash
      run: exit "$STATUS"
      env:
        STATUS: ${{ steps.judge.outputs.status }}
