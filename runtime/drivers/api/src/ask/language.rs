//! The language of a recording, from the codes that systems and browsers write.

/// Whisper's code for a language tag or locale in lower case: `nb_no.utf-8`, `zh-hans`, `deu`. It
/// is empty where the model is to find the language. Anything else is for the model to judge.
pub(super) fn whisper_code(tag: &str) -> &str {
    let language = tag.split(['-', '_', '.', '@']).next().unwrap_or_default();
    if ["auto", "und", "mul"].contains(&language) {
        return "";
    }
    let pairs = [RENAMED, THREE_LETTERS, BIBLIOGRAPHIC].into_iter();
    let mut pairs = pairs.flat_map(|all| all.split(' ').filter_map(|it| it.split_once(':')));
    pairs
        .find(|(other, _)| *other == language)
        .map_or(language, |(_, code)| code)
}

/// Codes of Android, Java and Windows, and the main member of a macrolanguage.
const RENAMED: &str = "\
    nb:no iw:he in:id ji:yi jv:jw mo:ro fil:tl cmn:zh arb:ar pes:fa prs:fa zsm:ms swh:sw";
/// ISO 639-2/T, as in the tags of media files.
const THREE_LETTERS: &str = "\
    afr:af amh:am ara:ar asm:as aze:az bak:ba bel:be ben:bn bod:bo bos:bs bre:br bul:bg cat:ca \
    ces:cs cym:cy dan:da deu:de ell:el eng:en est:et eus:eu fao:fo fas:fa fin:fi fra:fr glg:gl \
    guj:gu hat:ht hau:ha heb:he hin:hi hrv:hr hun:hu hye:hy ind:id isl:is ita:it jav:jw jpn:ja \
    kan:kn kat:ka kaz:kk khm:km kor:ko lao:lo lat:la lav:lv lin:ln lit:lt ltz:lb mal:ml mar:mr \
    mkd:mk mlg:mg mlt:mt mon:mn mri:mi msa:ms mya:my nep:ne nld:nl nno:nn nob:no nor:no oci:oc \
    pan:pa pol:pl por:pt pus:ps ron:ro rus:ru san:sa sin:si slk:sk slv:sl sna:sn snd:sd som:so \
    spa:es sqi:sq srp:sr sun:su swa:sw swe:sv tam:ta tat:tt tel:te tgk:tg tgl:tl tha:th tuk:tk \
    tur:tr ukr:uk urd:ur uzb:uz vie:vi yid:yi yor:yo zho:zh";
/// ISO 639-2/B.
const BIBLIOGRAPHIC: &str = "\
    alb:sq arm:hy baq:eu bur:my chi:zh cze:cs dut:nl fre:fr geo:ka ger:de gre:el ice:is mac:mk \
    mao:mi may:ms per:fa rum:ro slo:sk tib:bo wel:cy";

#[cfg(test)]
mod tests {
    use super::whisper_code;

    #[test]
    fn the_codes_of_systems_become_those_of_whisper() {
        let cases = "nb:no nb_no.utf-8:no iw-il:he fil-ph:tl jv:jw cmn-hans-cn:zh ger:de deu:de \
                     sr@latin:sr de-de:de nn:nn haw:haw german:german xx:xx und: auto: :";
        for (tag, code) in cases.split(' ').filter_map(|it| it.split_once(':')) {
            assert_eq!(whisper_code(tag), code, "{tag}");
        }
    }
}
