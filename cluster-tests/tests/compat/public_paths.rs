//! Imports every public item of `client` and `api`, and every item of `core` that their signatures or the manual expose.
//! It has only to compile: a program that uses the Rust SDK can import any of these paths, so none may go.

#![allow(unused_imports)]

use campanile_api::action::{Action as _, read_action as _};
use campanile_api::after::{Period as _, PeriodStatus as _};
use campanile_api::apply::{
    ApplyParams as _, ApplyRequest as _, ApplyResponse as _, NamedDefinition as _, PartialApply as _,
    ScheduleDiff as _, read_apply as _,
};
use campanile_api::as_of::{LogPosition as _, ScheduleAsOf as _, ScheduleStatusAsOf as _};
use campanile_api::audit::AuditEntry as _;
use campanile_api::backfill::{
    Backfill as _, BackfillDryRun as _, BackfillRequest as _, STATES as _, backfill_id as _,
    backfill_state_name as _, parse_backfill_id as _,
};
use campanile_api::backup::{Backup as _, Destination as _};
use campanile_api::calendar::{
    Calendar as _, CalendarDryRun as _, CalendarNotes as _, CalendarRequest as _, CalendarSummary as _,
    CalendarWarning as _, ScheduleTimeChange as _, TimeRange as _, UpcomingExclusion as _, check_name as _,
    looks_like_ical as _, read_calendar as _,
};
use campanile_api::cluster::{
    AcceptClockRequest as _, Cluster as _, ClusterProblem as _, LedgerHead as _, Node as _, NodeProblem as _,
    SnapshotTransfer as _, TransferLeadershipRequest as _, UnfitNode as _,
};
use campanile_api::command::service::syntax::{
    Escapes as _, SPACE as _, Specifiers as _, check_path as _, lines as _, resolve as _, setting as _,
    span as _, take_word as _,
};
use campanile_api::command::service::{
    Condition as _, End as _, Line as _, PathTest as _, Service as _, Step as _,
};
use campanile_api::command::{
    Command as _, DEFAULT_QUEUE as _, check_env_file as _, check_variable_name as _, split_words as _,
};
use campanile_api::dead_letter::{
    DEAD_LETTER_STATES as _, DeadLetter as _, DeadLetterFilter as _, DiscardDeadLettersResponse as _,
    MAX_RERUNS as _, RerunDeadLettersRequest as _, RerunDeadLettersResponse as _, RerunFailure as _,
    RerunFiring as _,
};
use campanile_api::definition::ScheduleDefinition as _;
use campanile_api::deployment::{DeploymentClaim as _, DeploymentStatus as _, deployment_id as _};
use campanile_api::diff::{FieldChange as _, OccurrenceDiff as _, ScheduleDryRun as _, fields as _};
use campanile_api::exclusion::{
    ExcludedCalendar as _, ExcludedCron as _, ExcludedDates as _, Exclusion as _, read_zone as _,
};
use campanile_api::explain::{
    ActiveDefinition as _, ExcludedBy as _, Explanation as _, LatencyStep as _, LeaderGap as _,
    NearestOccurrences as _, SkipDetail as _, StateAtTime as _,
};
use campanile_api::firing::{
    Attempt as _, DecisionInfo as _, Discarded as _, Firing as _, FollowUpSkipped as _, LeaseHolder as _,
    RerunPlan as _, RerunTarget as _, STATES as _, SkippedRange as _, firing_id as _, outcome_name as _,
};
use campanile_api::health::Health as _;
use campanile_api::hold::{Hold as _, times_name as _};
use campanile_api::lane::{Lane as _, LaneMark as _, Lanes as _, MAX_LANES as _, PausedRange as _};
use campanile_api::lease::{
    DEFAULT_TTL as _, HeartbeatRequest as _, HeartbeatResponse as _, HeartbeatWithCheckpoint as _,
    LeaseRequest as _, LeasedFiring as _, MAX_CHECKPOINT_BYTES as _, MAX_HANDLERS as _, MAX_LEASES as _,
    MAX_RETRY_AFTER as _, MAX_TTL as _, MAX_WAIT as _, MAX_WORKER as _, MIN_TTL as _, SettleOutcome as _,
    SettleRequest as _, SettleResponse as _, WithHandlers as _, tail as _,
};
use campanile_api::lease_batch::{
    LeaseReport as _, LostLease as _, SettleBatch as _, SettleBatchResult as _,
};
use campanile_api::lease_id::{LeaseId as _, ParseLeaseIdError as _};
use campanile_api::ledger::{
    FiringRef as _, LedgerEvent as _, LedgerRow as _, QueueRate as _, TimerRef as _, hex as _,
};
use campanile_api::maintenance::{Maintenance as _, MaintenanceRequest as _};
use campanile_api::mask::{Mask as _, too_short as _, url_passwords as _};
use campanile_api::merge_patch::{merge as _, merge_definition as _, replacing_payload as _};
use campanile_api::namespace::{Namespace as _, NamespaceLimits as _};
use campanile_api::notify::{
    Notify as _, NotifyEvent as _, NotifyMessage as _, NotifyTestRequest as _, NotifyTestResponse as _,
    NotifyTestResult as _, Recipients as _, RecipientsRequest as _, check_recipients as _, is_address as _,
};
use campanile_api::object_reader::{
    FromJson as _, Json as _, ObjectReader as _, ValidationErrors as _, escape as _, read as _,
};
use campanile_api::outage::{LatenessSummary as _, Leader as _, Outage as _, OutageImpact as _};
use campanile_api::output::{
    KEPT as _, KeptRanges as _, MAX_UPLOAD as _, Output as _, OutputBuffer as _, OutputPart as _,
    OutputProgress as _, gap_line as _, grouped as _, is_cut as _, last_lines as _,
};
use campanile_api::overview::{
    CONDITIONS as _, Condition as _, NextFiring as _, Overview as _, ScheduleCounts as _,
};
use campanile_api::page::{
    DEFAULT_LIMIT as _, MAX_LIMIT as _, Page as _, decode_name_token as _, decode_page_token as _,
    encode_page_token as _,
};
use campanile_api::parse_definition::{read as _, reject_past_times as _};
use campanile_api::payload::{JsonBody as _, MAX_VALUES as _, Payload as _, compact as _};
use campanile_api::ping::{Ping as _, PingUrl as _};
use campanile_api::policy::{
    AnyCode as _, CatchUpFields as _, RetryFields as _, RetryOnCodes as _, completion_name as _,
    deadline_text as _, delivery_name as _, jitter_text as _,
};
use campanile_api::preview::{
    DEFAULT_COUNT as _, MAX_COUNT as _, Preview as _, PreviewParams as _, PreviewRequest as _,
    UpcomingRun as _, UpcomingRuns as _,
};
use campanile_api::problem::{Code as _, FieldError as _, Problem as _};
use campanile_api::queue::{
    PauseQueueRequest as _, Queue as _, QueuePauseInfo as _, QueueRequest as _, QueueUpdate as _, Rate as _,
    check_name as _, check_queue_name as _, names_of as _,
};
use campanile_api::restore::{GapChoice as _, GapWork as _, ReleaseRequest as _, RestoreGap as _};
use campanile_api::revision::Revision as _;
use campanile_api::schedule::{
    LastFiring as _, STATES as _, Schedule as _, ScheduleStatus as _, Warning as _, definition_of as _,
    end_state_name as _, state_name as _,
};
use campanile_api::schedule_commands::{
    PauseRequest as _, RerunFiringRequest as _, ResumeRequest as _, TriggerRequest as _, overrides as _,
};
use campanile_api::secret::{MAX_SECRET_TEXT as _, Secret as _, SecretRequest as _, check_secret_name as _};
use campanile_api::sign::{
    InvalidKey as _, SignatureHeaders as _, SigningKey as _, TOLERANCE as _, VerifyError as _,
    signatures as _, verify as _,
};
use campanile_api::sign_in::{
    Authorization as _, AuthorizeRequest as _, CallbackRequest as _, DeviceAuthorization as _,
    DeviceResult as _, DeviceTokenRequest as _, RefreshRequest as _, RevokeRequest as _,
    SignInCredentials as _, SignInProvider as _,
};
use campanile_api::size::ByteSize as _;
use campanile_api::spec::{
    AtFields as _, CronFields as _, DAY_MATCHES as _, EveryFields as _, RuleFields as _, Spec as _,
    name_of as _, read_specs as _,
};
use campanile_api::stats::{FailingSchedule as _, LateSchedule as _, Stats as _, WaitingSchedule as _};
use campanile_api::suggest::{check_printable as _, closest_match as _, did_you_mean as _};
use campanile_api::target::{QueueTarget as _, Target as _};
use campanile_api::text_file::read as _;
use campanile_api::time::{DurationText as _, Rfc3339 as _, parse as _};
use campanile_api::timeline::{
    Bucket as _, DEFAULT_BUCKETS as _, Lateness as _, MAX_BUCKETS as _, OutcomeCounts as _, Timeline as _,
};
use campanile_api::timer::{
    FoundTimers as _, MAX_BATCH_BYTES as _, MAX_CHANGES as _, MAX_KEY as _, NewTimer as _, Timer as _,
    TimerBatch as _, TimerBatchResult as _, TimerExplanation as _, TimerRequest as _, key_error as _,
    page_token as _, read_batch as _, read_page_token as _, read_timer as _,
};
use campanile_api::token::{
    ADMIN as _, ANONYMOUS as _, CreateSessionRequest as _, CreateTokenRequest as _, RotateTokenRequest as _,
    Token as _, Whoami as _,
};
use campanile_api::upcoming::{Upcoming as _, UpcomingWork as _};
use campanile_api::verify::{
    ChainBreak as _, ChainHead as _, ChainReport as _, MAX_WAIT as _, Progress as _, VerifyFailure as _,
    VerifyReport as _,
};
use campanile_api::watermark::{SetWatermarkRequest as _, SetWatermarkResponse as _, direction_name as _};
use campanile_api::webhook::Webhook as _;
use campanile_api::webhook_host::{WebhookHost as _, WebhookHostList as _};
use campanile_api::worker::Worker as _;
use campanile_client::app::testing::{Run as _, TestApp as _};
use campanile_client::app::{
    App as _, Definition as _, Failure as _, Health as _, Listing as _, Overlap as _, Schedule as _,
    ScheduleFilter as _, Schedules as _, SetTimer as _, State as _, Task as _, Timer as _,
};
use campanile_client::draft::NewSchedule as _;
use campanile_client::worker::{
    Job as _, JobOutput as _, LogWriter as _, MAX_CONCURRENCY as _, Options as _, Outcome as _,
    StopReason as _, Worker as _, WorkerStats as _,
};
use campanile_client::{
    ApiRequest as _, ApiResponse as _, AttemptOutput as _, Client as _, ClientTls as _, Download as _,
    Endpoint as _, Error as _, FieldError as _, LedgerFilter as _, LedgerStream as _, NewToken as _,
    Options as _, OutputRange as _, Pages as _, Precondition as _, Problem as _, S3Bucket as _,
    StreamEvent as _, Token as _, TokenSource as _, TryOutcome as _,
};
use campanile_core::attempt::{
    AttemptEnd as _, AttemptReport as _, AttemptResult as _, Holder as _, Lease as _,
};
use campanile_core::backfill::{Backfill as _, BackfillPlan as _, BackfillState as _};
use campanile_core::calendar::{Calendar as _, CalendarError as _, ResolvedCalendar as _, UnknownZone as _};
use campanile_core::capacity::{Capacities as _, Fill as _, SharedFill as _};
use campanile_core::cron::{
    Cron as _, CronError as _, CronErrorKind as _, CronSpec as _, CronWarning as _, DayMatch as _,
    DstClass as _, DstEffect as _, DstGap as _, DstOverlap as _, Occurrence as _,
};
use campanile_core::dead_letter::{DeadLetterRecord as _, DeadLetters as _};
use campanile_core::definition::{
    Action as _, After as _, AfterCompletion as _, Backup as _, CatchUp as _, CatchUpMode as _, Channel as _,
    Command as _, Deadline as _, Definition as _, DeliverTo as _, Delivery as _, Jitter as _, Metadata as _,
    NameError as _, NoticeKind as _, NotifySettings as _, Overlap as _, Ping as _, Policy as _,
    QueueTarget as _, RetryOn as _, RetryPolicy as _, ScheduleName as _, SecretRefs as _, Target as _,
    ValidationError as _, Webhook as _, WorkerLabels as _, WorkerSelection as _,
};
use campanile_core::deployment::DeploymentId as _;
use campanile_core::due::{
    Counts as _, DispatchIndex as _, DueIndex as _, HostIndex as _, QueueIndex as _, Served as _,
    WaitingCounts as _, WorkerRef as _,
};
use campanile_core::event::{
    AfterAttempt as _, Correction as _, DropReason as _, Event as _, EventRow as _, LedgerDigest as _,
    SkipReason as _, Subject as _,
};
use campanile_core::firing::{
    BadFiringId as _, CommitPoint as _, ConcurrencyGroup as _, Firing as _, FiringId as _, FiringKind as _,
    FiringResult as _, Followers as _, MayHaveRun as _, Phase as _, RunsFor as _, UpstreamResult as _,
};
use campanile_core::follow_up::{FollowUp as _, FollowUpAction as _, FollowUpId as _};
use campanile_core::format::{FormatVersion as _, Needs as _, NeedsUpgrade as _, Since as _};
use campanile_core::gap::{BackupAnalysis as _, Gap as _};
use campanile_core::health::{State as _, Trouble as _};
use campanile_core::hold::{Effects as _, Hold as _, Kind as _, Timers as _, Times as _};
use campanile_core::id::{
    AttemptNumber as _, BackfillId as _, Epoch as _, FencingToken as _, LogIndex as _, NodeId as _,
    RerunNumber as _, Revision as _, ScheduleUid as _, Term as _,
};
use campanile_core::idempotency::{
    CachedReply as _, IdempotencyCache as _, IdempotencyKey as _, Origin as _, Precondition as _,
    RequestMeta as _,
};
use campanile_core::identities::{Identities as _, RandomId as _};
use campanile_core::join::{Join as _, JoinState as _, Joins as _};
use campanile_core::machine::Machine as _;
use campanile_core::machine::command::{
    AdmitNode as _, ApplyStaged as _, BeginAttempt as _, BeginAttempts as _, BulkApply as _,
    CancelBackfill as _, CancelFiring as _, ChangeTimers as _, ClaimDeployment as _, Command as _,
    CreateBackfill as _, CreateToken as _, Decision as _, DeleteCalendar as _, DeleteMaintenance as _,
    DeleteQueue as _, DeleteSchedule as _, DeleteSecret as _, DeleteToken as _, DiscardDeadLetters as _,
    ExtendLease as _, Fire as _, FireFollowUp as _, ForgetWorker as _, LeaderEpoch as _, LeaseFromQueue as _,
    LeaseOps as _, NextChange as _, OnTime as _, OpenProblem as _, Operation as _, PauseEnd as _,
    PauseQueue as _, PauseSchedule as _, PutCalendar as _, PutMaintenance as _, PutQueue as _,
    PutSchedule as _, PutSecret as _, RecomputeNext as _, RecordAction as _, RecordIdentities as _,
    RecordPing as _, RecordRestore as _, ReencryptSecrets as _, ReencryptedSecret as _, ReleaseRestore as _,
    RemoveNotices as _, RenameTask as _, Rerun as _, ResumeQueue as _, ResumeSchedule as _, RotateToken as _,
    SetLimits as _, SetRecipients as _, SetTimer as _, SetTzdbVersion as _, SetWatermark as _,
    SettleAttempt as _, Skip as _, StageSchedules as _, StepBackfill as _, Tick as _, TimerChange as _,
    Trigger as _, TruncateLedger as _, UpdateProblems as _, UpdateRoster as _, UpdateWorkers as _,
    WaitingFirings as _, When as _, WriteCheckpoint as _,
};
use campanile_core::maintenance::{Maintenance as _, MaintenanceKind as _, Selector as _, Windows as _};
use campanile_core::namespace::{Limits as _, Quota as _, Recipients as _, Usage as _};
use campanile_core::notice::{About as _, Notice as _, Notices as _, ReportedNotice as _};
use campanile_core::occurrences::{CalendarLookup as _, NoCalendars as _, ParseCache as _};
use campanile_core::period::Period as _;
use campanile_core::problem::{
    Arrears as _, ClusterProblem as _, Loss as _, Problem as _, Problems as _, Reason as _,
};
use campanile_core::query::{QueueLimit as _, Taker as _};
use campanile_core::queue::{Namespaces as _, Queue as _, QueuePause as _, QueueSettings as _, Rate as _};
use campanile_core::reply::{
    Change as _, DecidedFiring as _, Fingerprint as _, LeaseError as _, LeaseExtension as _,
    LeaseOpsResult as _, LeasedFiring as _, Rejection as _, Reply as _, SettleResult as _, TickResult as _,
    TimersChanged as _, WriteResult as _,
};
use campanile_core::roster::{PermanentWorker as _, Roster as _, WorkerKey as _, WorkerProfile as _};
use campanile_core::rrule::{RRuleSpec as _, Rule as _};
use campanile_core::schedule::{RecentFiring as _, Schedule as _, ScheduleState as _, ScheduleVersion as _};
use campanile_core::secret::{Secret as _, SecretText as _};
use campanile_core::shares::Room as _;
use campanile_core::spec::{Exclusion as _, IfExcluded as _, Spec as _, Window as _};
use campanile_core::staged::{StagedPart as _, StagedSchedule as _};
use campanile_core::state::{
    ByteUsage as _, CalendarEntry as _, CalendarState as _, Checkpoint as _, CheckpointProgress as _,
    EndedFirings as _, Leader as _, MachineState as _, RecomputeProgress as _, RemovedSecrets as _,
    RetentionState as _, WorkerGroup as _,
};
use campanile_core::task::Work as _;
use campanile_core::time::{ParseSpanError as _, Span as _, Timestamp as _};
use campanile_core::timer::{Timer as _, TimerLimits as _, TimerSet as _};
use campanile_core::token::{Access as _, Scope as _, Token as _, TokenHash as _};
use campanile_core::trace::TraceContext as _;
