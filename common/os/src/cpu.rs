//! What the processor can do.

/// Whether the crate `ring` is faster at AES-GCM than aws-lc. Only ring uses VAES without AVX-512, and only aws-lc uses AVX-512.
/// Elsewhere, both run nearly the same code.
pub fn is_ring_faster() -> bool {
    cfg_select! {
        target_arch = "x86_64" => {
            let has_avx512 = is_x86_feature_detected!("avx512vl") && is_x86_feature_detected!("vaes");
            !has_avx512
        }
        _ => true,
    }
}
