
extern crate std;

pub(crate) fn is_on(name: &str) -> bool {
    static ON: std::sync::OnceLock<Option<std::string::String>> = std::sync::OnceLock::new();
    ON.get_or_init(|| std::env::var("RINGFORT_MUTATION").ok()).as_deref() == Some(name)
}
