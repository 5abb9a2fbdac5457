/** A property of a service that `chaos` checks. */
export type Guarantee = 'at-least-once' | 'at-most-once' | 'exactly-once' | 'order'

export interface ChaosOptions {
  /** The service's program and arguments. It finds the cluster in `KAFKA_BOOTSTRAP_SERVERS`. */
  command: readonly string[]
  /** The topics that the service reads. It is required, unless `plan` names it or there is a `feed`. */
  input?: string | readonly string[]
  /** A shell command that gives the record on its standard input to the service, and exits with 0 once the service has accepted it. */
  feed?: string
  /** The topics that the service writes. */
  output?: string | readonly string[]
  /** The guarantees to check. The default is `at-least-once`. */
  expect?: Guarantee | readonly Guarantee[]
  /** A file with one JSON value or record per line. By default, the input is generated. */
  records?: string
  /** An `.avsc`, `.proto` or `.json` file whose schema encodes the input's values. */
  schema?: string
  /** Where an input has its id: `value.FIELD`, `key.FIELD`, `header.NAME`, `value` or `key`. The default is `value.id`. */
  id?: string
  /** Where an output has the id of its input, if not in the same place. */
  outputId?: string
  /** The number of outputs of each input. By default, a run without faults shows it. */
  outputsPerInput?: number
  /** Writes the input in transactions, and aborts every tenth record. */
  transactionalInput?: boolean
  /** The number of partitions of each topic. The default is 3. */
  partitions?: number
  /** The most instances that run at a time. The default is 2. */
  instances?: number
  /** A shell command that prints the input's id for each row that the service has stored. */
  stored?: string
  /** The shell command of `--check`. It runs after each fault, and exits with 0 if the results are correct. */
  checkCommand?: string
  /** The fields of the outputs that are not compared, such as `value.total`. */
  ignoreField?: string | readonly string[]
  /** More faults: `repeat`, `malformed` and `registry`. */
  inject?: string | readonly string[]
  /** Databases and HTTP servers to make fail, each as `NAME=ADDRESS`. The service gets a proxy's address in that variable. */
  dependency?: string | readonly string[]
  /** The password with which the service logs in, if it uses SCRAM. */
  scramPassword?: string
  /** A shell command to run before each run, for example to empty a database. */
  setup?: string
  /** The most runs at a time. The default is 4 to 6, or 1 if runs may share state. */
  jobs?: number
  /** Reports every violation, not only the first. */
  keepGoing?: boolean
  /** The faults to leave out, each as words such as `kill EndTxn`. */
  skip?: string | readonly string[]
  /** The faults whose violations are reported, but do not fail the test. */
  accept?: string | readonly string[]
  /** A TOML file with the lists `skip` and `accept`. */
  config?: string
  /** Where to write the result as JUnit XML. */
  junit?: string
  /** The longest that the test takes, in milliseconds. By default, it takes as long as its faults need, up to 900,000. */
  time?: number
  /** How long the service may make no progress, in milliseconds. The default is 65,000. */
  patience?: number
  /** The length of the longest outage, in milliseconds. The default is 33,000. */
  outage?: number
  /** The seed of the random faults. */
  seed?: number
  /** Runs only the faults of this file, which an earlier violation has written. */
  plan?: string
  /** Where to write the plan, timeline and log of a violation. The default is `ottla-chaos`. */
  reportDir?: string
  /** Environment variables for the service and the shell commands, in addition to `process.env`. */
  env?: Readonly<Record<string, string | undefined>>
  /** Cancels the test. It rejects with the signal's reason once the service's processes have ended. */
  signal?: AbortSignal
  /** Receives a line about each run and each fault. An exception cancels the test, as `signal` does. */
  onProgress?: (line: string) => void
  /** With `false`, the test resolves to its report whatever the verdict is. */
  check?: boolean
}

/** An input record that shows a violation. */
export interface ChaosRecord {
  readonly id: string
  /** Its position, such as `orders-1@40`. */
  readonly input: string
  /** The positions of its outputs. A stored row is `stored`. */
  readonly outputs: readonly string[]
  /** One sentence with the other fields. */
  readonly description: string
}

/** A failed run, with the smallest plan that was found for it. A file is missing only if it could not be written. */
export interface ChaosViolation {
  readonly kind: 'lost' | 'duplicated' | 'reordered' | 'aborted' | 'stuck' | 'wrong-value' | 'check-failed'
  /** The violation in one sentence. */
  readonly summary: string
  /** Whether `accept` names its fault, so that it does not fail the test. */
  readonly accepted: boolean
  readonly records: readonly ChaosRecord[]
  /** A description of each fault of the plan. It is empty if the service fails without any. */
  readonly faults: readonly string[]
  /** How often the plan has run. */
  readonly attempts: number
  /** How many of those runs failed. */
  readonly failures: number
  /** The cause, if the service's requests show it. */
  readonly cause: string | null
  /** The usual fix for that cause. */
  readonly fix: string | null
  /** The file to pass as `plan` to run the same faults again. */
  readonly plan: string | null
  /** The path of an HTML page with the requests and the faults. */
  readonly timeline: string | null
  /** The path of the service's standard output and error. */
  readonly log: string | null
  /** The shell command that runs the plan again. */
  readonly repeat: string | null
}

/** Risky behavior of the service, or a gap in the test. */
export interface ChaosWarning {
  /** A stable name, such as `acks`. */
  readonly name: string
  readonly message: string
}

/** The result of `chaos`. */
export interface ChaosReport {
  /** A test is `undecided` if, for example, the service never connected. */
  readonly verdict: 'passed' | 'violated' | 'undecided'
  /** Whether the verdict is `passed`. */
  readonly passed: boolean
  /** The result in one sentence, or the reason that the test is undecided. */
  readonly summary: string
  /** The details, if the verdict is `violated`. */
  readonly violation: ChaosViolation | null
  /** `violation`, the further ones of `keepGoing`, and the accepted ones. */
  readonly violations: readonly ChaosViolation[]
  /** Risks that the test saw, whatever the verdict is. */
  readonly warnings: readonly ChaosWarning[]
  readonly runs: number
  /** The number of injected faults. */
  readonly faults: number
  readonly seconds: number
  readonly seed: number
  /** The text that `ottla chaos` prints. */
  readonly text: string
}

/** The verdict of `chaos` is not `passed`. The message is the report's text. */
export class ChaosError extends Error {
  readonly report: ChaosReport
}

/**
 * Runs a service under faults, and checks it for lost and duplicated records, as `ottla chaos` does.
 * It rejects with a `ChaosError` unless the verdict is `passed`. Give the test a longer timeout than
 * `time`.
 *
 * The test is cancelled if its process exits or gets SIGINT, SIGTERM or SIGHUP, if its worker thread
 * is terminated, or if Jest tears down its environment.
 */
export function chaos(options: ChaosOptions): Promise<ChaosReport>
