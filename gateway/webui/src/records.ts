// Reads of run records and rate limiters, which nodes before 0.3.0 do not support.
import { type Api, ApiError, toApiError } from "./api";
import type * as v1 from "./v1";

/**
 * explainOldNode replaces the error from an old node, or from a new node that relays to an old leader. The result
 * is transient, so that the view recovers when the upgrade finishes.
 */
function explainOldNode(error: unknown): never {
  const { reason, message } = toApiError(error);
  if (reason === "unknown_method" || message.includes("unknown request type")) {
    throw new ApiError("unavailable", "", "a node is too old to report jobs and rate limiters: upgrade all nodes, or use `lockstep runs`");
  }
  throw error;
}

export const listJobs = (api: Api, request: v1.ListJobsJson) => api.read("RunService/ListJobs", request).catch(explainOldNode);

export const searchRuns = (api: Api, request: v1.SearchRunsJson) => api.read("RunService/SearchRuns", request).catch(explainOldNode);

export const listLimiters = (api: Api, request: v1.ListLimitersJson) =>
  api.read("RateLimitService/ListLimiters", request).catch(explainOldNode);

export const hasFailed = (run?: v1.RunJson) => run?.state === "RUN_STATE_FAILED" || run?.state === "RUN_STATE_UNFINISHED";
