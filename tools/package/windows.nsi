; The installer for Windows, for its user alone: no rights of an administrator are needed.
Target amd64-unicode
SetCompressor /SOLID lzma
RequestExecutionLevel user
!include MUI2.nsh
!include WinMessages.nsh
!define PRODUCT mesh-node
!define KEY "Software\Microsoft\Windows\CurrentVersion\Uninstall\${PRODUCT}"
Name "${PRODUCT}"
InstallDir "$LOCALAPPDATA\Programs\${PRODUCT}"
VIProductVersion "${VERSION}.0"
VIAddVersionKey ProductName "${PRODUCT}"
VIAddVersionKey FileDescription "${PRODUCT} setup"
VIAddVersionKey FileVersion "${VERSION}"
VIAddVersionKey LegalCopyright "MIT or Apache-2.0"

!define MUI_FINISHPAGE_RUN
!define MUI_FINISHPAGE_RUN_TEXT "Start the node, now and at each login, and open its page"
!define MUI_FINISHPAGE_RUN_FUNCTION Start
!insertmacro MUI_PAGE_INSTFILES
!insertmacro MUI_PAGE_FINISH
!insertmacro MUI_UNPAGE_CONFIRM
!insertmacro MUI_UNPAGE_INSTFILES
!insertmacro MUI_LANGUAGE English

; Windows replaces no program that runs, and one that was stopped may run on for a moment.
!macro REMOVE_PROGRAM
  StrCpy $0 0
  again:
    ClearErrors
    Delete "$INSTDIR\mesh-node*.exe"
    Delete "$INSTDIR\*.dll"
    IfErrors 0 gone
    Sleep 500
    IntOp $0 $0 + 1
    IntCmp $0 60 gone again gone
  gone:
  ; The versions that `mesh-node update` has installed.
  RMDir /r "$INSTDIR\updates"
!macroend

; Removes the folder from the user's PATH, and appends what MORE gives. Other entries keep their
; %VARIABLES%. The folder goes by the environment, because its name may have an apostrophe.
!macro SET_PATH MORE
  StrCpy $0 $INSTDIR
  System::Call 'kernel32::SetEnvironmentVariable(t "MESH_FOLDER", t r0)'
  nsExec::ExecToLog `powershell -NoProfile -Command "$$k = [Microsoft.Win32.Registry]::CurrentUser.CreateSubKey('Environment'); $$p = @($$k.GetValue('Path', '', 'DoNotExpandEnvironmentNames') -split ';' | Where-Object { $$_ -and $$_ -ne $$env:MESH_FOLDER }) ${MORE}; $$k.SetValue('Path', ($$p -join ';'), 'ExpandString')"`
  Pop $0
  SendMessage ${HWND_BROADCAST} ${WM_SETTINGCHANGE} 0 "STR:Environment" /TIMEOUT=5000
!macroend

Section
  StrCpy $2 ""
  IfFileExists "$INSTDIR\mesh-node.exe" 0 stopped
    nsExec::ExecToStack '"$INSTDIR\mesh-node.exe" service status'
    Pop $1
    Pop $2
    StrCpy $2 $2 28
    ; The node hands its answers over.
    nsExec::ExecToLog '"$INSTDIR\mesh-node.exe" stop'
  stopped:
  !insertmacro REMOVE_PROGRAM
  SetOutPath "$INSTDIR"
  File /r "${FOLDER}/*"
  WriteUninstaller "$INSTDIR\uninstall.exe"
  CreateShortcut "$SMPROGRAMS\${PRODUCT}.lnk" "$INSTDIR\mesh-node.exe" "open" "$INSTDIR\mesh-node.exe" 0 SW_SHOWMINIMIZED
  WriteRegStr HKCU "${KEY}" DisplayName "${PRODUCT}"
  WriteRegStr HKCU "${KEY}" DisplayVersion "${VERSION}"
  WriteRegStr HKCU "${KEY}" UninstallString '"$INSTDIR\uninstall.exe"'
  ; Nobody sees the last page of a silent upgrade.
  IfSilent 0 started
    StrCmp $2 "installed, and the node runs" 0 started
    nsExec::ExecToLog '"$INSTDIR\mesh-node.exe" service install'
    Pop $0
    StrCmp $0 0 started
    SetErrorLevel 2
  started:
  ; Commands are found in new terminals.
  !insertmacro SET_PATH "+ $$env:MESH_FOLDER"
SectionEnd

Function Start
  ; A first answer needs a model.
  IfFileExists "$LOCALAPPDATA\mesh-node\config.toml" +2 0
    nsExec::ExecToLog '"$INSTDIR\mesh-node.exe" config set models builtin'
  nsExec::ExecToStack '"$INSTDIR\mesh-node.exe" service install'
  Pop $0
  Pop $1
  StrCmp $0 0 0 failed
  ExecShell open "$INSTDIR\mesh-node.exe" "open" SW_HIDE
  Return
  failed:
  MessageBox MB_OK|MB_ICONEXCLAMATION "The node does not start: $1"
FunctionEnd

Section Uninstall
  nsExec::ExecToLog '"$INSTDIR\mesh-node.exe" uninstall --yes'
  !insertmacro SET_PATH ""
  Delete "$SMPROGRAMS\${PRODUCT}.lnk"
  DeleteRegKey HKCU "${KEY}"
  !insertmacro REMOVE_PROGRAM
  RMDir /r "$INSTDIR\lib"
  RMDir /r "$INSTDIR\docs"
  Delete "$INSTDIR\LICEN*"
  Delete "$INSTDIR\README.md"
  Delete "$INSTDIR\release.json"
  Delete "$INSTDIR\uninstall.exe"
  ; Somebody's own files stay.
  RMDir "$INSTDIR"
SectionEnd
