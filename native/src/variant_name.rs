//! Makes a readable text for errors that only have the name of an enum variant.

/// Spell out a variant's name: `NoKxGroupsInCommon` becomes `no kx groups in common`.
pub fn plain(name: &impl std::fmt::Debug) -> String {
    let mut words = String::new();
    for char in format!("{name:?}").chars() {
        if char.is_ascii_uppercase() && words.ends_with(|last: char| last.is_ascii_lowercase() || last.is_ascii_digit())
        {
            words.push(' ');
        }
        words.push(char.to_ascii_lowercase());
    }
    words
}
