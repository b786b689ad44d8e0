use super::*;
use crate::Role::{Assistant, System, User};

fn said(all: &[(Role, &str)]) -> Vec<ChatMessage> {
    let message = |(role, text): &(Role, &str)| ChatMessage {
        role: *role,
        content: (*text).into(),
    };
    all.iter().map(message).collect()
}

#[test]
fn precedence_is_client_then_name_then_file() {
    let mut preset = Preset::default();
    for parameter in [Parameter::TopK, Parameter::MinP, Parameter::RepeatPenalty] {
        preset.of_file.set(parameter, 2.0);
    }
    preset.of_name.set(Parameter::TopK, 7.0);
    preset.of_name.set(Parameter::MinP, f64::NAN);
    let (mut options, mut given) = (Options::default(), Given::default());
    given.insert(Parameter::RepeatPenalty);
    preset.fill_options(&mut options, given);
    let expected = Options {
        top_k: 7,
        min_p_e6: Some(ONE_E6),
        ..Options::default()
    };
    assert_eq!(options, expected);
    assert!(!preset.has_controls());
    preset.of_file.set(Parameter::RepeatLastN, -1.0);
    assert!(preset.has_controls());
}

#[test]
fn client_system_prompt_overrides_preset_but_tools_do_not() {
    let preset = Preset {
        system: "Arr.".into(),
        messages: List::truncated(said(&[(Assistant, "Ahoy")])),
        ..Preset::default()
    };
    let (none, mut own) = (Given::default(), Given::default());
    own.insert(Parameter::System);
    let with_tools = format!("Arr.\n\n{TOOLS_OPEN}");
    for (first, given, expected) in [
        (None, none, "Arr."),
        (Some("Mine."), own, "Mine."),
        (Some(TOOLS_OPEN), none, &with_tools),
    ] {
        let chat = Vec::from_iter(
            first
                .map(|it| (System, it))
                .into_iter()
                .chain([(User, "Hi")]),
        );
        let expected = said(&[(System, expected), (Assistant, "Ahoy"), (User, "Hi")]);
        assert_eq!(*preset.before(&said(&chat), given), expected);
    }
}
