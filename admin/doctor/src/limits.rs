//! Quotas and expiring access keys, which stop clients although the cluster is healthy. There may be thousands, so each code has one
//! finding, which names the worst cases.

use super::{note, problem};
use ringfort_admin_api::figures::{bytes, counted, moment};
use ringfort_admin_api::finding::FindingCode::{self, *};
use ringfort_admin_api::health::Finding;
use ringfort_admin_api::message::{ClusterStatus, KeyInfo};
use ringfort_admin_api::quota::{QuotaEvidence, QuotaInfo};

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
/// For how long a refused write is a problem even if smaller ones would fit.
const JUST_REFUSED_MS: u64 = 15 * 60 * 1_000;
const NAMED_MAX: usize = 10;

/// One quota or key: its code, whether it is a problem, its rank among its kind, and a sentence.
struct Case(FindingCode, bool, u64, String);

pub(super) fn look(status: &ClusterStatus, findings: &mut Vec<Finding>) {
    let (mut cases, now_ms) = (Vec::new(), status.at_ms);
    for limits in status.limits.iter().flatten() {
        let (keys, quotas) = (limits.keys.iter(), limits.quotas.iter());
        cases.extend(keys.filter_map(|(key, refused_ms)| judge_key(key, *refused_ms, now_ms)));
        cases.extend(quotas.filter_map(|it| judge_quota(it, now_ms)));
    }
    if let Some(Err(why)) = &status.limits {
        let what = format!("Quotas and access keys could not be checked: {why}.");
        cases.push(Case(LimitsUnchecked, false, 0, what));
    }
    cases.sort_by_key(|Case(code, is_problem, rank, _)| (code.name(), !is_problem, *rank));
    for alike in cases.chunk_by(|one, other| one.0 == other.0) {
        let Case(code, is_problem, ..) = alike[0];
        let mut what = Vec::from_iter(alike.iter().take(NAMED_MAX).map(|it| &*it.3)).join(" ");
        if alike.len() > NAMED_MAX {
            what += &format!(" There are {} more.", alike.len() - NAMED_MAX);
        }
        let finding = if is_problem { problem } else { note };
        findings.push(finding(code, "", what, code.definition().remedy));
    }
}

fn judge_quota(it: &QuotaEvidence, now_ms: u64) -> Option<Case> {
    let Some(usage) = it.usage else {
        let what = format!("{} is still being counted.", it.holder);
        return (it.quota != QuotaInfo::default()).then_some(Case(LimitsUnchecked, false, 0, what));
    };
    let share = |used: u64, most| used.saturating_mul(100).checked_div(most).unwrap_or(100);
    let of_bytes = |most| (share(usage.bytes, most), bytes(most));
    let of_objects = |most| (share(usage.objects, most), counted(most, "object"));
    let (percent, most) = (it.quota.bytes.map(of_bytes)).max(it.quota.objects.map(of_objects))?;
    let (is_nearly_full, rank) = (percent >= 90, u64::MAX - percent);
    let what = format!("{} uses {percent} % of its quota of {most}", it.holder);
    let Some(at_ms) = it.refused_ms.filter(|at_ms| now_ms < at_ms + DAY_MS) else {
        return is_nearly_full.then(|| Case(QuotaNearlyFull, false, rank, what + "."));
    };
    let is_problem = is_nearly_full || now_ms < at_ms + JUST_REFUSED_MS;
    let what = format!("{what}, which refused a write at {}.", moment(at_ms));
    Some(Case(QuotaExceeded, is_problem, rank, what))
}

/// A key that was made for a day or less is meant to expire. It is never a problem, comes last, and is named only if it is used.
fn judge_key(key: &KeyInfo, refused_ms: Option<u64>, now_ms: u64) -> Option<Case> {
    let end_ms = key.expires_ms.filter(|_| !key.is_inactive)?;
    let lifetime_ms = end_ms.saturating_sub(key.created_ms);
    let (is_lasting, is_used) = (lifetime_ms > DAY_MS, key.last_used_ms.is_some());
    let rank = if is_lasting { end_ms } else { u64::MAX };
    let (name, end) = (key.user.as_ref().unwrap_or(&key.name), moment(end_ms));
    let subject = format!("Access key {} ({}/{name})", key.access_key, key.owner);
    if end_ms <= now_ms {
        let at = moment(refused_ms.filter(|at_ms| now_ms < at_ms + DAY_MS)?);
        let what = format!("{subject} expired at {end}, and a client still tried it at {at}.");
        return Some(Case(KeyExpired, is_lasting, rank, what));
    }
    let is_soon = end_ms - now_ms <= 31 * DAY_MS && (is_lasting || is_used);
    let is_urgent = is_lasting && is_used && end_ms - now_ms <= (7 * DAY_MS).min(lifetime_ms / 4);
    let what = format!("{subject} expires at {end}.");
    is_soon.then_some(Case(KeyExpiring, is_urgent, rank, what))
}
