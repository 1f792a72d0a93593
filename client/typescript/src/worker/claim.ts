// One use of locks by the program, from its request to its release.

import { left, now } from "../clock.js";
import { LockstepError, NotAcquiredError } from "../errors.js";
import type { Granted, Terms } from "../protocol.js";
import type { Core } from "./core.js";
import { Holding } from "./holding.js";
import type { Wanted } from "./link.js";
import { setValue } from "./reads.js";
import { Target } from "./router.js";
import { byBytes } from "./routes.js";
import type { Session } from "./session.js";

const BEYOND_WAIT_MS = 1000; // for the answer to a wait that is over
const MIN_PATIENCE_MS = 3000; // a request that does not wait still outlasts an election
const MAX_SLICE_MS = 3000;
const PAUSE_MS = 1000;

/** Subclasses obtain the locks and give them back. */
export abstract class Claim {
  readonly began = now();
  readonly target: Target;
  holding: Holding;
  marginMs = 0;
  granted = false;
  #obtained?: Promise<void>;
  #ended?: Promise<boolean>;

  constructor(
    readonly core: Core,
    readonly id: number,
    readonly terms: Terms,
  ) {
    this.holding = new Holding(terms.paths);
    this.target = new Target(core.router, [...terms.paths].sort(byBytes)[0]!);
  }

  /** Returns when `holding` has the locks, or when they are no longer wanted. */
  protected abstract obtain(): Promise<void>;

  /** Returns false if the service had taken a lock away. */
  protected abstract giveBack(): Promise<boolean>;

  /** Moves the end of the hold, if there is one. */
  async extend(_holdMs: number, _wanted: Wanted): Promise<void> {}

  get session(): Session | undefined {
    return undefined;
  }

  /** Returns when the service last showed that it works on the request. */
  protected heardAt(): number {
    return this.began;
  }

  protected waitDeadline(): number {
    return this.began + Math.max(this.terms.waitMs + BEYOND_WAIT_MS, MIN_PATIENCE_MS);
  }

  protected overdue(): Error {
    const error = this.target.unavailable();
    // A move counts as waiting.
    return error.reason === "moving" && this.terms.waitMs ? new NotAcquiredError(error.message, error.reason) : error;
  }

  readonly wanted = () => !this.#ended;

  readonly #announce = () => this.core.announce({ kind: "grant", id: this.id, state: this.holding.state });

  /** Obtains the locks in time, or gives up. */
  async begin(): Promise<void> {
    this.core.claims.set(this.id, this);
    let timer: NodeJS.Timeout | undefined;
    try {
      this.#obtained = this.obtain();
      await new Promise((resolve, reject) => {
        this.#obtained!.then(resolve, reject);
        this.#watchDeadline(reject, (next) => (timer = next));
      });
      if (!this.wanted()) throw new LockstepError("the request was withdrawn");
      this.granted = true;
      this.target.rejection = undefined;
    } catch (error) {
      void this.end();
      if (!(error instanceof LockstepError)) throw error;
      throw new (error.constructor as typeof LockstepError)(`${this.terms.paths[0]}: ${error.message}`, error.reason);
    } finally {
      clearTimeout(timer);
    }
  }

  /** Describes the grant, and from now on announces its changes. The result must be sent in the same turn of the event loop. */
  describe(): Granted {
    const { state, fences, listeners } = this.holding;
    listeners.add(this.#announce);
    const own = this.terms.paths.map((path): Granted["fences"][0] => [path, fences.get(path)!]);
    return { ...state, fences: own, marginMs: this.marginMs, session: this.session?.number ?? 0 };
  }

  /** Releases the locks, or withdraws the request. It returns false if a lock was taken away although its time had not run out. */
  end(): Promise<boolean> {
    this.#ended ??= this.#end();
    return this.#ended;
  }

  /** Returns how long the locks are valid, unless they were taken away. */
  timeLeft(session = this.session): number {
    return Math.min(left(session?.validity ?? this.holding.state.lease), this.holding.holdLeft);
  }

  setValue(data: string, untilReleased: boolean, wanted: Wanted): Promise<bigint> {
    const { path, token } = this.holding.names(this.terms.paths[0]!);
    const session = this.session ?? this.core.session(this.target.link);
    return setValue(session, { path, token, data, ephemeral: untilReleased && !!data }, wanted);
  }

  async #end(): Promise<boolean> {
    this.holding.listeners.delete(this.#announce);
    this.holding.changed.notify();
    await this.#obtained?.catch(() => {});
    const session = this.session;
    const intact = await this.giveBack();
    this.core.claims.delete(this.id);
    return intact || !this.timeLeft(session);
  }

  /** After a pause of the process, the session first gets time to catch up. */
  #watchDeadline(fail: (error: Error) => void, onTimer: (timer: NodeJS.Timeout) => void): void {
    let [planned, resumed] = [now(), -Infinity];
    const look = () => {
      const at = now();
      if (at - planned > PAUSE_MS && at - resumed > MAX_SLICE_MS) resumed = at + MAX_SLICE_MS;
      const outage = this.terms.campaign ? Infinity : this.heardAt() + this.core.settings.timeoutMs;
      const deadline = Math.max(Math.min(this.waitDeadline(), outage), resumed);
      if (deadline <= at) return fail(this.overdue());
      planned = Math.min(deadline, at + MAX_SLICE_MS);
      onTimer(setTimeout(look, planned - at + 1));
    };
    look();
  }
}
