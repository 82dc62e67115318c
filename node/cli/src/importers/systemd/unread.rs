//! Decides about the settings that are not carried over. Only those that are known not to decide whether a job runs or
//! succeeds are left out. Any other one keeps the timer from being carried over.

use std::collections::BTreeMap;

use super::unit::{NOWHERE, Setting, Unit, list_has};
use crate::importers::{Import, Severity};

/// Settings that describe or order units, or have no meaning in a cluster. They are dropped silently.
const WITHOUT_EFFECT: &str = "Description Documentation After Before DefaultDependencies SourcePath CollectMode \
    IgnoreOnIsolate RefuseManualStart RefuseManualStop AccuracySec WakeSystem RemainAfterElapse FixedRandomDelay \
    ExecReload RestartSec GuessMainPID";
/// Settings that are dropped with a warning: sandboxes, priorities, logging, further times, and effects on other units.
const LEFT_OUT: &str = "OnActiveSec OnBootSec OnStartupSec OnClockChange OnTimezoneChange DeferReactivation \
    Wants Conflicts PartOf OnFailure OnSuccess OnFailureJobMode FailureAction SuccessAction StopWhenUnneeded \
    Nice Slice TasksMax TasksAccounting TimerSlackNSec KillSignal SendSIGHUP SendSIGKILL IgnoreSIGPIPE NotifyAccess \
    NoNewPrivileges LockPersonality CapabilityBoundingSet SecureBits KeyringMode RemoveIPC ProcSubset MountFlags \
    ReadWritePaths ReadOnlyPaths InaccessiblePaths ReadWriteDirectories ReadOnlyDirectories InaccessibleDirectories \
    ExecPaths NoExecPaths DeviceAllow DevicePolicy AppArmorProfile TimeoutStopFailureMode";
/// Prefixes of more such keys.
const LEFT_OUT_PREFIXES: &str = "Protect Private Restrict SystemCall Memory CPU IO BlockIO IP OOM ManagedOOM Limit Syslog Log SocketBind Startup";
/// Keys that are refused, with what to do about them.
const REMEDIES: [(&str, &str); 6] = [
    ("Requires BindsTo", "a worker starts no other units; use ExecStartPre=+systemctl start UNIT"),
    ("Requisite", "a worker checks no other units; use ExecStartPre=systemctl is-active --quiet UNIT"),
    (
        "StateDirectory RuntimeDirectory CacheDirectory LogsDirectory ConfigurationDirectory",
        "a worker creates no directories; use ExecStartPre=+install -d, and Environment= for their variables",
    ),
    (
        "LoadCredential LoadCredentialEncrypted SetCredential SetCredentialEncrypted",
        "a worker has no credentials of systemd; use EnvironmentFile= or a secret",
    ),
    ("SupplementaryGroups", "a command has only the groups of its user; add the user to them"),
    (
        "StandardInput StandardOutput StandardError",
        "a worker does not redirect, except with `append:`; use a shell in ExecStart=",
    ),
];

/// Reports the settings that are left out, or fails for the first that must not be.
pub(super) fn report(unit: &Unit, import: &mut Import) -> Result<(), String> {
    let mut by_file: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (index, setting) in unit.settings.iter().enumerate() {
        let key = setting.key.as_str();
        let is_replaced = list_has("StandardInput ExitType", key)
            && unit.settings[index + 1..]
                .iter()
                .any(|later| (&later.section, &*later.key) == (&setting.section, key));
        if is_replaced || has_no_effect(setting) {
            continue;
        }
        if !is_left_out(setting) {
            let remedy =
                REMEDIES.iter().find(|(keys, _)| list_has(keys, key)).map(|(_, remedy)| (*remedy).to_owned());
            return Err(setting.error(&remedy.unwrap_or_else(|| {
                format!(
                    "the import does not know it in [{}]; remove it if the job does not need it",
                    setting.section
                )
            })));
        }
        let keys = by_file.entry(&setting.file).or_default();
        if !keys.contains(&key) {
            keys.push(key);
        }
    }
    for (file, keys) in by_file {
        import.report(NOWHERE, Severity::Warning, format!("{file}: {}", keys.join(", ")), "");
    }
    Ok(())
}

fn names_only_targets(setting: &Setting) -> bool {
    setting.value.split_whitespace().all(|unit| unit.ends_with(".target"))
}

fn has_no_effect(setting: &Setting) -> bool {
    match (setting.key.as_str(), setting.value.as_str()) {
        ("Wants" | "Conflicts", _) => names_only_targets(setting),
        ("StandardOutput" | "StandardError", to) => {
            list_has("inherit null journal syslog kmsg", to.trim_end_matches("+console"))
        }
        ("StandardInput", "null") | ("ExitType", "main") | ("StartLimitIntervalSec", "0") => true,
        (key, _) => list_has(WITHOUT_EFFECT, key),
    }
}

fn is_left_out(setting: &Setting) -> bool {
    let key = setting.key.as_str();
    // A machine that runs a worker has reached the targets of its start.
    let is_reached = |unit: &str| {
        let reached =
            "sysinit basic multi-user default timers local-fs network network-online nss-lookup time-sync";
        unit.strip_suffix(".target").is_some_and(|target| list_has(reached, target))
    };
    match key {
        "Requires" | "Requisite" | "BindsTo" => setting.value.split_whitespace().all(is_reached),
        "LogsDirectory" => false,
        // A credential without a path is optional.
        "LoadCredential" | "ImportCredential" => !setting.value.contains(':'),
        _ => list_has(LEFT_OUT, key) || LEFT_OUT_PREFIXES.split(' ').any(|start| key.starts_with(start)),
    }
}
